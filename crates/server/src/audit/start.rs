//! [`Audit`]: the open audit log of a member.

use std::{fs, io, path::Path, sync::Arc};

use catena_audit::{Log, LogOptions};
use tokio::sync::Semaphore;

use super::AuditConfig;
use crate::{ServerConfig, StartError, metrics::ServerMetrics};

/// A file in the data directory with the path of the audit log, if the last start had one.
const MARKER: &str = "member/audited";

/// A search keeps a core busy, so further ones wait.
const SEARCHES_MAX: usize = 1;

/// What users write when they mean a stream, and not a directory.
const STREAMS: [&str; 3] = ["stdout", "stderr", "-"];

/// Where the data of a starting member comes from.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum DataOrigin {
    /// It has none. With healing, it has an identity already.
    New,
    /// A backup or a snapshot, which the member has not served yet.
    Restored,
    EarlierRun,
}

impl DataOrigin {
    /// Call it before the node starts, which changes these files.
    pub(crate) fn of(data_dir: &Path) -> Self {
        let has = |name| data_dir.join(name).exists();
        if has(MARKER) {
            Self::EarlierRun
        } else if has("member/forced") {
            Self::Restored
        } else if has("member/snap") {
            Self::EarlierRun
        } else {
            Self::New
        }
    }
}

/// The audit log of a member.
pub(crate) struct Audit {
    pub(crate) log: Arc<Log>,
    pub(super) config: AuditConfig,
    pub(super) searches: Arc<Semaphore>,
}

impl Audit {
    /// Opens the log, if it is on.
    pub(crate) fn start(
        config: Option<&AuditConfig>,
        server: &ServerConfig,
        metrics: &ServerMetrics,
        member_id: u64,
        origin: DataOrigin,
    ) -> Result<Option<Self>, StartError> {
        let marker = server.data_dir.join(MARKER);
        let Some(config) = config else {
            if marker.exists() {
                fs::remove_file(&marker).map_err(failure_at(&marker))?;
            }
            return Ok(None);
        };

        let name = config.dir.to_string_lossy().to_lowercase();
        if STREAMS.contains(&name.as_str()) && !config.dir.is_dir() {
            let reason = "--audit-log-dir takes a directory, because searches read its files: \
                point your log shipper at them";
            return Err(failure_at(&config.dir)(io::Error::other(reason)));
        }

        let options = LogOptions {
            dir: config.dir.clone(),
            bytes_max: config.bytes_max.max(AuditConfig::BYTES_MIN),
            member: server.name.clone(),
            lost_records: metrics.audit_records_lost.clone(),
        };
        let log = Log::open(options).map_err(failure_at(&config.dir))?;

        let dir = config.dir.canonicalize().map_err(failure_at(&config.dir))?;
        let dir = dir.as_os_str().as_encoded_bytes();
        let was_on = match origin {
            DataOrigin::New => None,
            // A restore loses the marker, but no record if the directory was kept.
            DataOrigin::Restored => Some(log.has_run_before()),
            DataOrigin::EarlierRun => Some(fs::read(&marker).is_ok_and(|last| last == dir)),
        };
        log.start(member_id, was_on)
            .map_err(failure_at(&config.dir))?;
        fs::write(&marker, dir).map_err(failure_at(&marker))?;
        Ok(Some(Self {
            log: Arc::new(log),
            config: config.clone(),
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
        }))
    }

    /// Completes the log, after the last request.
    pub(crate) fn stop(&self) {
        if let Err(error) = self.log.stop() {
            tracing::warn!(%error, "cannot close the audit log");
        }
    }
}

fn failure_at(path: &Path) -> impl FnOnce(io::Error) -> StartError {
    move |error| {
        let path = path.to_owned();
        let error = io::Error::other(format!("cannot start the audit log: {error}"));
        catena_raft::StartError::Io { path, error }.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Y5.
    #[test]
    fn an_identity_alone_is_no_earlier_run() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("member")).unwrap();

        for (added, expected) in [
            ("member/identity", DataOrigin::New),
            ("member/snap", DataOrigin::EarlierRun),
            ("member/forced", DataOrigin::Restored),
            (MARKER, DataOrigin::EarlierRun),
        ] {
            fs::write(dir.path().join(added), "").unwrap();
            assert!(DataOrigin::of(dir.path()) == expected, "{added}");
        }
    }
}
