//! Purges the log after a snapshot.

use std::sync::Arc;

use crate::node::Shared;

/// Takes a snapshot and purges the log before it, whenever the [`LogMeter`](super::LogMeter) says
/// that this is due.
pub(crate) async fn run(shared: Arc<Shared>) {
    loop {
        shared.applier.log_full.notified().await;
        if !shared.applier.meter.lock().is_due() {
            continue;
        }

        // Only entries that the engine has made durable may be purged. openraft does not ensure
        // this: after a restart it treats entries that are applied again as covered by a snapshot.
        let Ok(durable) = shared.applier.flush().await else {
            return;
        };
        let Some(last) = durable.last else {
            continue;
        };
        shared.consensus.snapshot(last).await;

        let peers = shared.consensus.status().peers;
        let tracker = &shared.applier.snapshot_tracker;
        let limit = |upto| tracker.purge_limit(upto, &peers, shared.now());
        let upto = shared.applier.meter.lock().snapshot_taken(limit);
        if let Some(upto) = upto {
            shared.consensus.purge(upto.min(last.index)).await;
        }
    }
}
