//! `catena backup upload`.

use std::{path::Path, process::ExitCode, time::Duration};

use anyhow::{Context, Result, anyhow};
use catena_app::module::Module;

use super::{Connection, create::save_in, report::report, until_interrupted};
use crate::{
    bucket::Destination,
    directory::work_folder,
    names::next_name,
    records::Records,
    retention::Policy,
    source::{BucketOption, IN_BUCKET},
};

/// Arguments of `catena backup upload`.
#[derive(clap::Args, Debug)]
pub struct UploadOptions {
    #[command(flatten)]
    bucket: BucketOption,

    /// Recipients (age public keys), separated by commas; none uploads the backup unencrypted
    #[arg(long, value_name = "KEYS")]
    encrypt_to: String,

    /// How many complete backups of this store stay in the bucket [default: all]
    #[arg(long, value_name = "NUMBER")]
    keep: Option<std::num::NonZeroUsize>,

    #[command(flatten)]
    connection: Connection,
}

/// Saves a backup of a running system in a bucket. The exit code is 1 if it is incomplete.
#[tokio::main(flavor = "current_thread")]
pub async fn upload(options: &UploadOptions, modules: &[&'static dyn Module]) -> Result<ExitCode> {
    let mut destination = Destination {
        bucket: options
            .bucket
            .open()?
            .context("name the bucket in --bucket")?,
        recipients: options
            .encrypt_to
            .parse()
            .map_err(|error| anyhow!("--encrypt-to: {error}"))?,
        policy: Policy {
            interval: Duration::ZERO,
            keep: options.keep.map_or(usize::MAX, usize::from),
        },
    };

    let work = work_folder(&std::env::temp_dir())?;
    until_interrupted(async {
        let (app, store) = options.connection.open()?;
        let (manifest, path) = save_in(work.path(), &app, store, modules).await?;

        // Extra uploads must not displace the history of a schedule.
        let interval_ms = Records::new(&app).read().await?.interval_ms().unwrap_or(0);
        destination.policy.interval = Duration::from_millis(interval_ms.unsigned_abs());

        let newest = destination.newest_file(&app).await?;
        let file = next_name([&newest], manifest.created_ms, manifest.is_complete());
        let name = destination.store(&app, &path, &file, work.path()).await?;
        Ok(report(Path::new(&format!("{IN_BUCKET}{name}")), &manifest))
    })
    .await
}
