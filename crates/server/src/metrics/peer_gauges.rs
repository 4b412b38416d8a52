//! The peer call that returns the gauges of a member.
//!
//! The services in a member's process check the other members with it. They cannot use the client
//! ports: the process may have no certificate or password that those ports accept.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use catena_raft::{CUSTOM_METHOD_MIN, Handler};
use catena_runtime::{BoxFuture, NetError};

use crate::server::Server;

/// Peer method that answers an empty request with text in Prometheus's format.
const GAUGES: u32 = CUSTOM_METHOD_MIN + 20;

/// The gauges that the health checks read, besides those of the disk and of the certificates.
const NAMES: [&str; 17] = [
    "catena_server_audit_log_failing",
    "catena_server_defrag_failing",
    "catena_server_disk_slow",
    "catena_server_hashes_differ",
    "catena_server_lag_entries",
    "catena_server_leader_unreachable",
    "catena_server_restore_conflict",
    "catena_server_rollback_age_seconds",
    "catena_server_rollback_pending",
    "catena_server_stalled_seconds",
    "catena_server_sync_age_seconds",
    "etcd_debugging_server_alarms",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_server_has_leader",
    "etcd_server_id",
    "etcd_server_is_leader",
    "etcd_server_quota_backend_bytes",
];

/// The gauges of a member.
pub(crate) async fn read(
    server: Weak<Server>,
    id: u64,
    limit: Duration,
) -> Result<String, NetError> {
    let server = server.upgrade().ok_or_else(stopped)?;
    if id == server.node.member_id() {
        return own(server).await;
    }
    let text = server
        .node
        .call_member(id, GAUGES, Bytes::new(), limit)
        .await?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Answers the calls of other members from now on.
pub(crate) fn register_handler(server: &Arc<Server>) {
    let handler = GaugesHandler(Arc::downgrade(server));
    server.node.register_handler(GAUGES, Arc::new(handler));
}

struct GaugesHandler(Weak<Server>);

impl Handler for GaugesHandler {
    fn call(&self, _from: u64, _body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async { Ok(own(self.0.upgrade().ok_or_else(stopped)?).await?.into()) })
    }
}

/// Some gauges read files, so they are not rendered on the threads of consensus.
async fn own(server: Arc<Server>) -> Result<String, NetError> {
    let measured = server.clone();
    let text = server.run_blocking("gauges", move || {
        measured.refresh_state();
        measured
            .metrics
            .registry
            .render_some(|name, _| NAMES.contains(&name))
    });
    let text = text.await.map_err(|_| stopped())?;
    text.map_err(|error| NetError::Refused(error.to_string()))
}

fn stopped() -> NetError {
    NetError::Refused("the member has stopped".to_owned())
}
