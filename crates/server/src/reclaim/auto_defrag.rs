//! Defragments when that frees enough space.

use std::sync::Arc;

use catena_store::backend::Sizes;

use super::{steps, turn::Turn};
use crate::server::{Server, StartStage};

/// Far from the quota, less space is not worth a copy of the database.
const GAIN_BYTES_MIN: u64 = 64 << 20;

/// Runs until the member stops.
pub(crate) async fn run(server: Arc<Server>) {
    server.reached(StartStage::Ready).await;
    tracing::info!("automatic defragmentation is on");
    let reader = &server.reader;

    // The unused space that the last defragmentation could not free.
    let mut overhead = 0;
    let mut failing = None;
    loop {
        // A compaction that still runs will free more.
        let compacted = reader.compacted();
        reader.compaction_done(compacted).await;
        let (size, sizes) = (server.size_for_quota(), reader.sizes());
        overhead = overhead.min(unused(sizes));

        let outcome = if !is_due(size, unused(sizes) - overhead, server.config.quota()) {
            failing = None;
            // A member that was removed, or has another id after a restore, cannot clear its alarm.
            let is_own_or_gone = |id| id == server.node.member_id() || reader.member(id).is_none();
            steps::clear_no_space(&server, is_own_or_gone).await
        } else if let Some(_turn) = Turn::try_take(&server).await {
            let outcome = steps::defragment(&server, &mut failing).await;
            if outcome.is_some() && reader.compacted() == compacted {
                overhead = unused(reader.sizes());
            }
            outcome
        } else {
            // Another member defragments. That is no failure, so the next check follows soon.
            Some(())
        };
        steps::pause(&server, size, outcome).await;
    }
}

fn unused(sizes: Sizes) -> u64 {
    sizes.physical.saturating_sub(sizes.in_use)
}

/// Whether freeing `gain` bytes would halve the files, or double the room below the quota.
fn is_due(size: u64, gain: u64, quota: Option<u64>) -> bool {
    let doubles_room = |quota: u64| gain >= quota.saturating_sub(size).max(steps::margin(quota));
    gain >= GAIN_BYTES_MIN.max(size / 2) || quota.is_some_and(doubles_room)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_defragmentation_must_halve_the_files_or_double_the_room() {
        for (size, gain, quota, expected) in [
            (60, 59, Some(2000), false),
            (200, 99, Some(2000), false),
            (200, 100, None, true),
            (1800, 199, Some(2000), false),
            (1800, 200, Some(2000), true),
            (2010, 19, Some(2000), false),
            (2010, 20, Some(2000), true),
        ] {
            let quota = quota.map(|mib| mib << 20);
            assert_eq!(
                is_due(size << 20, gain << 20, quota),
                expected,
                "{size} {gain}"
            );
        }
    }
}
