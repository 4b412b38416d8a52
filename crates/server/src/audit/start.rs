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

/// The audit log of a member.
pub(crate) struct Audit {
    pub(crate) log: Arc<Log>,
    pub(super) config: AuditConfig,
    pub(super) searches: Arc<Semaphore>,
}

impl Audit {
    /// Opens the log, if it is on. `is_new` says whether this start has created the data directory.
    pub(crate) fn start(
        config: Option<&AuditConfig>,
        server: &ServerConfig,
        metrics: &ServerMetrics,
        (member_id, is_new): (u64, bool),
    ) -> Result<Option<Self>, StartError> {
        let marker = server.data_dir.join(MARKER);
        let Some(config) = config else {
            if marker.exists() {
                fs::remove_file(&marker).map_err(failure_at(&marker))?;
            }
            return Ok(None);
        };

        let options = LogOptions {
            dir: config.dir.clone(),
            bytes_max: config.bytes_max.max(AuditConfig::BYTES_MIN),
            member: server.name.clone(),
            lost_records: metrics.audit_records_lost.clone(),
        };
        let log = Log::open(options).map_err(failure_at(&config.dir))?;

        let dir = config.dir.canonicalize().map_err(failure_at(&config.dir))?;
        let dir = dir.as_os_str().as_encoded_bytes();
        let was_on = fs::read(&marker).is_ok_and(|last| last == dir);
        log.start(member_id, (!is_new).then_some(was_on))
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
