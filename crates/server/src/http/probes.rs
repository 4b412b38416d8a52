//! `/livez` and `/readyz`: whether a member needs a restart, and whether it can serve clients.

use std::sync::Arc;

use axum::{
    Router,
    extract::{Path, RawQuery, State},
    http::{Method, StatusCode},
    response::Response,
    routing::any,
};
use catena_api::{errors, etcd::etcdserverpb as pb};
use tonic::Status;

use super::router::{has_query_key, method_not_allowed, not_found, plain_text, query_values};
use crate::{
    error::engine_error_status,
    server::{Server, StartStage},
};

/// A probe endpoint.
pub(super) struct Probe {
    path: &'static str,
    name: &'static str,
    checks: &'static [Check],
}

/// A single check, also available as `/livez/<name>` or `/readyz/<name>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
    Disk,
}

pub(super) static LIVEZ: Probe = Probe {
    path: "/livez",
    name: "livez",
    checks: &[Check::SerializableRead],
};

pub(super) static READYZ: Probe = Probe {
    path: "/readyz",
    name: "readyz",
    checks: &[
        Check::DataCorruption,
        Check::SerializableRead,
        Check::LinearizableRead,
        Check::NonLearner,
        Check::Disk,
    ],
};

pub(super) fn routes(probe: &'static Probe) -> Router<Arc<Server>> {
    let all = move |method: Method, query: RawQuery, State(server): State<Arc<Server>>| async move {
        let excluded = query_values(&query, "exclude");
        for name in &excluded {
            if !probe.checks.iter().any(|check| check.name() == *name) {
                tracing::warn!(check = name, "some health checks cannot be excluded");
            }
        }
        let chosen = probe
            .checks
            .iter()
            .filter(|check| !excluded.contains(&check.name()));
        let chosen: Vec<Check> = chosen.copied().collect();
        answer(probe, method, &query, &server, &chosen).await
    };

    let one = move |method: Method,
                    Path(name): Path<String>,
                    query: RawQuery,
                    State(server): State<Arc<Server>>| async move {
        match probe.checks.iter().find(|check| check.name() == name) {
            Some(check) => answer(probe, method, &query, &server, &[*check]).await,
            None => not_found(),
        }
    };

    Router::new()
        .route(probe.path, any(all))
        .route(&format!("{}/{{check}}", probe.path), any(one))
}

async fn answer(
    probe: &Probe,
    method: Method,
    query: &RawQuery,
    server: &Server,
    checks: &[Check],
) -> Response {
    if method != Method::GET {
        return method_not_allowed();
    }

    let (mut report, mut healthy) = (String::new(), true);
    for check in checks {
        let result = check.run(server).await;
        server
            .metrics
            .count_check(probe.name, check.name(), result.is_ok());

        match result {
            // etcd has no such check, and the report of a healthy member is the same as in etcd.
            Ok(()) if *check == Check::Disk => {}
            Ok(()) => report.push_str(&format!("[+]{} ok\n", check.name())),
            Err(error) => {
                healthy = false;
                report.push_str(&format!("[-]{} failed: {error}\n", check.name()));
            }
        }
    }

    if !healthy {
        tracing::warn!(probe = probe.name, report, "Health check error");
        return plain_text(StatusCode::SERVICE_UNAVAILABLE, report);
    }

    if !has_query_key(query, "verbose") {
        report.clear();
    }
    report.push_str("ok\n");
    plain_text(StatusCode::OK, report)
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::Disk => "disk",
        }
    }

    async fn run(self, server: &Server) -> Result<(), String> {
        match self {
            Self::DataCorruption => {
                let corrupt = i32::from(pb::AlarmType::Corrupt);
                let alarms = server.reader.alarms();
                match alarms.iter().find(|alarm| alarm.alarm == corrupt) {
                    Some(_) => Err("alarm activated: CORRUPT".to_owned()),
                    None => Ok(()),
                }
            }
            Self::SerializableRead => server.probe_read(true).await,
            Self::LinearizableRead => server.probe_read(false).await,
            Self::NonLearner if server.is_learner() => Err("not supported for learner".to_owned()),
            Self::NonLearner => Ok(()),
            Self::Disk => server.probe_disk(),
        }
    }
}

impl Server {
    /// Fails only if clients are better served by the other members.
    pub(super) fn probe_disk(&self) -> Result<(), String> {
        if self.node.health().is_disk_faulty {
            return Err("the disk hangs, or is much slower than the others".to_owned());
        }
        Ok(())
    }

    /// Reads a key as a client would. The key usually does not exist.
    ///
    /// A restarted member can serve a linearizable read before the leader has contacted it, since
    /// votes are enough to confirm a leader. It may still start an election then. So a linearizable
    /// probe also waits until the member is ready.
    pub(super) async fn probe_read(&self, serializable: bool) -> Result<(), String> {
        let text = |status: Status| status.message().to_owned();
        if !serializable {
            self.with_request_timeout(self.admits_clients(StartStage::Ready))
                .await
                .ok_or_else(|| text(errors::TIMEOUT.into()))?;
            self.ensure_linearizable().await.map_err(text)?;
        }
        match self.reader.range(&probe_request()) {
            Ok(_) => Ok(()),
            Err(catena_store::ReadError::Refused(refused)) => Err(refused.to_string()),
            Err(catena_store::ReadError::Fatal(fatal)) => Err(text(engine_error_status(&fatal))),
        }
    }
}

/// The request of a probe. It must not read a range: the store counts all keys of a range, whatever
/// the limit is, and a probe runs on a thread that serves clients.
fn probe_request() -> pb::RangeRequest {
    pb::RangeRequest {
        key: "a".into(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_reads_a_single_key() {
        assert!(probe_request().range_end.is_empty());
    }
}
