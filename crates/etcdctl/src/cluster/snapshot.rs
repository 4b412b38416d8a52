//! `etcdctl snapshot`.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use catena_api::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use catena_client::{Error, Retry, pb::SnapshotRequest};
use catena_util::private;
use clap::Subcommand;
use tokio::time::timeout;

use crate::{
    failure::{Failure, error_text},
    globals::GlobalFlags,
    output::print_bytes,
    session::Session,
};

/// A snapshot consists of a database file and its SHA-256 hash. The size of the database is a
/// multiple of this number.
const SECTOR_BYTES: u64 = 512;

/// The size of the hash at the end of a snapshot.
const HASH_BYTES: u64 = 32;

/// Arguments of `snapshot`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Save a snapshot of a member's data to a file
    Save {
        /// The file to create
        #[arg(value_name = "FILE")]
        file: Vec<PathBuf>,
    },
}

impl SnapshotCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let Self::Save { file } = self;
        let [file] = &file[..] else {
            return Err(Failure::arguments(
                "snapshot save expects one argument <filename>",
            ));
        };

        let endpoints = globals.endpoints();
        let session = globals.connect().await?;
        if endpoints.len() != 1 {
            return Err(Failure::interrupted(format!(
                "snapshot must be requested to one selected node, not multiple [{}]",
                endpoints.join(" ")
            )));
        }

        // A store that cannot be reached is reported within the usual timeout. A member first reads
        // its whole data for a snapshot, which can take longer.
        let reached = session.request(super::status).await;
        reached.map_err(|failure| failure.with_code(5))?;

        let session = globals.without_default_timeout().connect().await?;
        let version = save(&session, file).await?;
        let mut text = format!("Snapshot saved at {}\n", file.display());
        if !version.is_empty() {
            text.push_str(&format!("Server version {version}\n"));
        }
        print_bytes(text.as_bytes())
    }
}

/// Saves a snapshot, and returns the version of its format. The file gets its name only when it is
/// complete.
async fn save(session: &Session, file: &Path) -> Result<String, Failure> {
    let mut name = file.as_os_str().to_owned();
    name.push(".part");
    let part = PathBuf::from(name);
    let created = private::options().create(true).truncate(true).open(&part);
    let created = created.map_err(|error| io_failure("could not open", &part, &error))?;
    let saved = match receive(session, created, &part).await {
        Ok(version) => fs::rename(&part, file)
            .map(|()| version)
            .map_err(|error| io_failure("could not rename", &part, &error)),
        Err(failure) => Err(failure),
    };

    if saved.is_err() {
        // If the file cannot be removed, the next snapshot replaces it.
        let _left_behind = fs::remove_file(&part);
    }
    saved
}

async fn receive(session: &Session, mut file: File, path: &Path) -> Result<String, Failure> {
    let mut parts = session
        .store
        .call(
            Retry::Always,
            SnapshotRequest {},
            |channel, mut request| async move {
                // The deadline applies to the first response only, because a large snapshot takes
                // longer.
                request.metadata_mut().remove("grpc-timeout");
                MaintenanceClient::new(channel).snapshot(request).await
            },
        )
        .await
        .map_err(|error| Failure::from(error).with_code(5))?;

    let (mut version, mut size) = (String::new(), 0);
    loop {
        let part = timeout(session.timeout, parts.message()).await;
        let part = match part {
            Ok(Ok(Some(part))) => part,
            Ok(Ok(None)) => break,
            Ok(Err(status)) => return Err(interrupted(&Error::from(status))),
            Err(_elapsed) => return Err(interrupted(&Error::Deadline)),
        };
        if version.is_empty() {
            version = part.version;
        }

        size += part.blob.len() as u64;
        file.write_all(&part.blob)
            .map_err(|error| io_failure("could not write", path, &error))?;
    }

    if size % SECTOR_BYTES != HASH_BYTES {
        return Err(Failure::interrupted(format!(
            "sha256 checksum not found [bytes: {size}]"
        )));
    }

    file.sync_all()
        .map_err(|error| io_failure("could not sync", path, &error))?;
    Ok(version)
}

fn interrupted(error: &Error) -> Failure {
    let error = error_text(error);
    Failure::interrupted(format!("could not write snapshot: {error}"))
}

fn io_failure(what: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::interrupted(format!("{what} {} ({error})", path.display()))
}
