//! Reclaims the space of old versions before they fill the quota.
//!
//! When the files have grown through half of the room that was left below the quota, the member
//! compacts the older half of the history, repeatedly, until the data take at most a quarter of the
//! quota. Then it defragments, because the quota counts the files, and no engine shrinks them by
//! itself. For example, with a quota of 2 GiB and few keys: at 1 GiB, the newest 256 to 512 MiB of
//! history are kept, and with files of 400 MiB, the next round starts at 1,224 MiB.
//!
//! Each member watches its own files, which may be larger than the leader's, and proposes the
//! compaction itself. A member whose data are small enough after another member's compaction only
//! defragments.

use std::sync::Arc;

use catena_api::etcd::etcdserverpb as pb;
use catena_store::backend::Engine;

use super::steps;
use crate::{
    compactor,
    defragment::SLED_OVERHEAD,
    metrics::GaugeGuard,
    server::{Server, StartStage},
};

/// Reclaims space whenever it is necessary, until the member stops.
pub(crate) async fn run(server: Arc<Server>) {
    let Some(quota) = server.config.quota() else {
        return;
    };
    server.reached(StartStage::Ready).await;

    // The smallest size since the last round.
    let mut smallest = 0;
    let mut last_in_use = server.reader.sizes().in_use;
    let mut failing = None;
    loop {
        let size = server.size_for_quota();
        smallest = size.min(smallest);

        let done = if size >= next_round_at(smallest, quota) {
            reclaim(&server, quota, &mut failing)
                .await
                .map(|size| smallest = size)
        } else if is_full(&server) {
            // The files cannot grow any more, so the space that is freed in them counts as growth.
            let compacted = compact_down_to(&server, in_use_max(&server, quota)).await;
            let freed = last_in_use.saturating_sub(server.reader.sizes().in_use);
            smallest = smallest.saturating_sub(freed);
            compacted
        } else {
            failing = None;
            steps::clear_no_space(&server, |id| id == server.node.member_id()).await
        };
        last_in_use = server.reader.sizes().in_use;
        steps::pause(&server, size, done).await;
    }
}

/// The size at which the next round starts. If current keys nearly fill the quota, rounds are still
/// a hundredth of the quota apart, since each round copies the database.
fn next_round_at(smallest: u64, quota: u64) -> u64 {
    let room = quota.saturating_sub(smallest);
    smallest + (room / 2).max(steps::margin(quota))
}

/// Whether the store refuses writes, and this member has no room.
fn is_full(server: &Server) -> bool {
    let is_no_space = |alarm: &pb::AlarmMember| alarm.alarm() == pb::AlarmType::Nospace;
    !steps::has_room(server) && server.reader.alarms().iter().any(is_no_space)
}

/// The size of the data that a round aims at.
fn in_use_max(server: &Server, quota: u64) -> u64 {
    match server.config.engine {
        Engine::Sled => quota / 4 / SLED_OVERHEAD,
        Engine::Redb | Engine::Memory => quota / 4,
    }
}

/// One round. Returns the size after it, or `None` after a failure, which is logged.
async fn reclaim(server: &Server, quota: u64, failing: &mut Option<GaugeGuard>) -> Option<u64> {
    compact_down_to(server, in_use_max(server, quota)).await?;
    loop {
        steps::defragment(server, failing).await?;
        let sizes = server.reader.sizes();
        if sizes.physical < quota / 2 {
            break;
        }
        // Much was written in the meantime, or the engine needs more space than expected, or the
        // current keys are that large. In the last case, another copy would gain little.
        compact_down_to(server, sizes.in_use / 2).await?;
        if server.reader.sizes().in_use >= sizes.in_use / 4 * 3 {
            break;
        }
    }

    let size = server.reader.sizes().physical;
    if size >= quota / 2 {
        tracing::warn!(
            current_db_size_bytes = size,
            quota_size_bytes = quota,
            "the database fills more than half of its quota without old versions: delete keys, or \
             raise --quota-backend-bytes"
        );
    }
    Some(size)
}

/// Halves the history until the data take at most `in_use_max` bytes, or only the history that was
/// written in the meantime is left.
async fn compact_down_to(server: &Server, in_use_max: u64) -> Option<()> {
    let newest = server.reader.revision();
    loop {
        // This may be the compaction of another member.
        let compacted = server.reader.compacted();
        server.reader.compaction_done(compacted).await;
        if server.reader.sizes().in_use <= in_use_max || compacted >= newest {
            return Some(());
        }
        let revision = newest - (newest - compacted.max(0)) / 2;
        let is_compacted = compactor::compact(server, revision, "quota").await;
        is_compacted.then_some(())?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_starts_when_half_of_the_room_is_used() {
        for (smallest, expected) in [(0, 500), (200, 600), (900, 950), (990, 1000), (1200, 1210)] {
            assert_eq!(next_round_at(smallest, 1000), expected, "{smallest}");
        }
    }
}
