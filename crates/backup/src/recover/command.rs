//! The arguments of the command.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use catena_app::module::Module;
use catena_collector::alerts::time;
use catena_terminal::print_to_stderr;

use super::{document, keys};
use crate::{
    archive::STORE_FILE,
    command::{Connection, until_interrupted},
    directory::work_folder,
    source::Source,
};

/// The last line of a preview.
pub(super) const NOT_APPLIED: &str = "nothing was changed: to make these changes, add --apply";

/// Arguments of `catena backup recover`.
#[derive(clap::Args, Debug)]
pub struct RecoverOptions {
    /// The backup: a file, bucket:NAME or bucket:latest
    backup: PathBuf,

    /// The keys that begin with this text
    #[arg(long, value_name = "TEXT", required_unless_present = "document", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prefix: Option<String>,

    /// One configuration document
    #[arg(long, value_name = "APP/NAME", conflicts_with_all = ["prefix", "delete"])]
    document: Option<String>,

    /// Only print the content in the backup, which needs no running store
    #[arg(long, conflicts_with_all = ["apply", "delete"])]
    pub(super) show: bool,

    /// Make the changes, instead of a preview
    #[arg(long)]
    pub(super) apply: bool,

    /// Also delete the keys with the prefix that the backup does not have
    #[arg(long)]
    pub(super) delete: bool,

    #[command(flatten)]
    source: Source,

    #[command(flatten)]
    pub(super) connection: Connection,
}

/// The arguments, and the unpacked backup.
pub(super) struct Recovery<'a> {
    pub(super) options: &'a RecoverOptions,
    pub(super) snapshot: PathBuf,
    /// The backup, in words.
    pub(super) origin: String,
    pub(super) modules: &'a [&'static dyn Module],
}

/// Shows, previews or makes the changes.
#[tokio::main(flavor = "current_thread")]
pub async fn recover(
    options: &RecoverOptions,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    let work = work_folder(&std::env::temp_dir())?;
    until_interrupted(async {
        let (manifest, _) = options
            .source
            .unpack(&options.backup, work.path(), modules)
            .await?;

        let snapshot = work.path().join(STORE_FILE);
        let origin = format!("the backup of {}", time(manifest.created_ms));
        print_to_stderr(format_args!("reading {origin}"));

        let recovery = Recovery {
            options,
            snapshot,
            origin,
            modules,
        };
        if let Some(prefix) = &options.prefix {
            keys::recover(&recovery, prefix).await?;
        }
        if let Some(given) = &options.document {
            let name = document::parse_name(&recovery, given)?;
            document::recover(&recovery, &name).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
    .await
}
