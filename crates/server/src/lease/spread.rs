//! Spreads the deadlines of leases that would expire at the same time. That happens after a change
//! of leader, which extends all deadlines.

use std::time::Duration;

use catena_store::LeaseView;

use super::lessor::secs;

/// A new leader spreads leases only if there are at least this many.
const SPREAD_LEASES_MIN: usize = 1000;

/// About the highest number of leases that expire per second: three quarters of what the expiry
/// task can revoke.
const SPREAD_PER_SEC: u32 = 750;

/// The remaining TTL of each lease, extended where too many would expire together.
///
/// As in etcd, the leases are put into windows, in the order in which they expire. A window starts
/// when its first lease expires, and lasts for a second. For every [`SPREAD_PER_SEC`] leases in it,
/// the following ones are delayed by another second, and the window becomes longer by the delay.
pub(super) fn spread(leases: &[LeaseView]) -> Vec<(&LeaseView, Duration)> {
    let remaining = |lease: &LeaseView| match lease.remaining_ttl_secs {
        0 => secs(lease.ttl_secs),
        checkpointed => secs(checkpointed),
    };
    let mut leases: Vec<_> = leases
        .iter()
        .map(|lease| (lease, remaining(lease)))
        .collect();
    if leases.len() < SPREAD_LEASES_MIN {
        return leases;
    }
    leases.sort_by_key(|&(lease, remaining)| (remaining, lease.id));

    let second = Duration::from_secs(1);
    let (mut base, mut end, mut count) = (Duration::ZERO, Duration::ZERO, 0);
    for (_, remaining) in &mut leases {
        if *remaining > end {
            (base, end, count) = (*remaining, *remaining + second, 1);
            continue;
        }
        count += 1;
        if count <= SPREAD_PER_SEC {
            continue;
        }
        // A lease that expires later in the window needs correspondingly less delay.
        let delay = (second * (count / SPREAD_PER_SEC)).saturating_sub(*remaining - base);
        end = base + delay;
        *remaining += delay;
    }
    leases
}
