//! Leadership transfer (section 3.10 of Ongaro's dissertation on Raft).
//!
//! A leader hands leadership to another voter when an operator asks for it ([`move_leader`]), when it
//! cannot do its work ([`hand_over`]), and before it stops ([`before_stop`]), so that the cluster
//! need not wait for an election timeout:
//!
//! 1. The hook of [`Node::before_transfer`](crate::Node::before_transfer) runs. It can still write
//!    through the log.
//! 2. The leader waits until the target answers heartbeats and lacks few entries.
//! 3. Proposals wait from now on; they are not refused. The target receives the remaining entries.
//! 4. The leader asks the target to start an election at once. The other voters grant it their
//!    votes although they still hear the leader.
//!
//! openraft cannot cancel step 4: after it the leader writes nothing until some member wins an
//! election. Steps 2 and 3 therefore make sure that the target can win.

use std::{cmp::Reverse, sync::Arc, sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use catena_runtime::{BoxFuture, NetError};

use crate::{
    MoveError, PeerStatus,
    node::{LeaderLocation, Shared},
    runtime::timeout,
    wire::method,
};

/// Maximum number of entries that the target may lack when proposals begin to wait.
const LAG_MAX: u64 = 100;

/// How often the progress of the target is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How often a leader that stops checks whether its successor is still running.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// Runs before leadership is transferred.
pub(crate) type TransferHook = Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// Makes proposals wait until it is dropped.
struct ProposalPause<'a>(&'a Shared);

impl<'a> ProposalPause<'a> {
    fn begin(shared: &'a Shared) -> Self {
        shared.transferring.store(true, Ordering::Relaxed);
        Self(shared)
    }
}

impl Drop for ProposalPause<'_> {
    fn drop(&mut self) {
        self.0.transferring.store(false, Ordering::Relaxed);
    }
}

/// Transfers leadership to `to` and waits until it leads. The time limit does not include the hook.
pub(crate) async fn move_leader(
    shared: &Shared,
    to: u64,
    limit: Duration,
) -> Result<(), MoveError> {
    if shared.leader() != LeaderLocation::Local {
        return Err(MoveError::NotLeader);
    }
    if to == shared.identity.member_id {
        return Ok(());
    }
    if !shared.consensus.configuration().voters.contains(&to) {
        return Err(MoveError::BadTransferee);
    }
    let hook = shared.transfer_hook.lock().clone();
    run_hook(shared, hook).await;
    transfer_within(shared, to, limit).await
}

/// Before this member stops: transfers leadership to the most suitable voter, if this member leads.
/// If that voter becomes unreachable, the next one is tried, each for at most `limit`. A failure is
/// logged and does no harm: the others elect a leader after an election timeout.
///
/// The hook runs only in the first call, also if there is no other voter.
pub(crate) async fn before_stop(shared: &Shared, limit: Duration) {
    if shared.leader() != LeaderLocation::Local {
        return;
    }

    let hook = shared.transfer_hook.lock().take();
    run_hook(shared, hook).await;
    if shared.leader() != LeaderLocation::Local {
        return;
    }

    // When the whole cluster stops, the successor may stop before it takes over. Then the next one
    // is tried.
    let mut stopped = Vec::new();
    while let Some(to) = best_successor(shared, |id| !stopped.contains(&id)) {
        tokio::select! {
            biased;
            transferred = transfer_within(shared, to, limit) => {
                if let Err(error) = transferred {
                    let local_member_id = format!("{:x}", shared.identity.member_id);
                    tracing::warn!(local_member_id, %error, "leadership transfer failed");
                }
                return;
            }
            () = wait_until_unreachable(shared, to) => stopped.push(to),
        }
    }
}

/// Transfers leadership to one of `successors`, if this member leads. The hook does not run: this
/// leader may have missed lease renewals, so it must not record the remaining times.
pub(crate) async fn hand_over(shared: &Shared, successors: &[u64], reason: &str) {
    // While openraft waits for the disk to save a later vote, it still reports this member as leader.
    let term = shared.applier.history.order().term();
    if shared.leadership.borrow().led_term() != Some(term) {
        return;
    }
    let Some(to) = best_successor(shared, |id| successors.contains(&id)) else {
        return;
    };
    tracing::warn!(reason, "this leader hands over to another member");
    // With such a fault, this member may never hear of its successor.
    let _may_time_out = transfer_within(shared, to, shared.settings.election).await;
}

/// Completes when no connection to a member can be established.
async fn wait_until_unreachable(shared: &Shared, to: u64) {
    let limit = shared.settings.election;
    loop {
        let probe = shared
            .network
            .call(to, method::GET_VOTE, Bytes::new(), limit);
        if let Err(NetError::Unreachable(_)) = probe.await {
            return;
        }
        shared.runtime.clock.sleep(PROBE_INTERVAL).await;
    }
}

/// Runs the hook while this member leads. Without a quorum, for example when the whole cluster
/// stops, the writes of the hook would never complete.
async fn run_hook(shared: &Shared, hook: Option<TransferHook>) {
    let Some(hook) = hook else {
        return;
    };
    let mut leadership = shared.leadership.clone();
    tokio::select! {
        biased;
        () = hook() => {}
        _ = leadership.wait_for(|known| known.led_term().is_none()) => {}
    }
}

/// The reachable voter that lacks the fewest entries. Among equals, the one that answered last.
fn best_successor(shared: &Shared, is_eligible: impl Fn(u64) -> bool) -> Option<u64> {
    let voters = shared.consensus.configuration().voters;
    let status = shared.consensus.status();
    // Right after an election, no voter has answered yet. Such a voter counts as reachable.
    let is_reachable = |peer: &&PeerStatus| {
        let silent = peer.silent.unwrap_or_default();
        voters.contains(&peer.id) && is_eligible(peer.id) && silent < shared.settings.election
    };
    let best = status
        .peers
        .iter()
        .filter(is_reachable)
        .max_by_key(|peer| (peer.matched, Reverse(peer.silent.unwrap_or(Duration::MAX))));
    best.map(|peer| peer.id)
}

async fn transfer_within(shared: &Shared, to: u64, limit: Duration) -> Result<(), MoveError> {
    let clock = shared.runtime.clock.as_ref();
    timeout(clock, limit, transfer(shared, to))
        .await
        .unwrap_or(Err(MoveError::Timeout))
}

async fn transfer(shared: &Shared, to: u64) -> Result<(), MoveError> {
    let Ok(_no_membership_change) = shared.reconfiguring.acquire().await else {
        return Err(MoveError::Stopped);
    };

    wait_until_caught_up(shared, to, LAG_MAX).await?;
    let _pause = ProposalPause::begin(shared);
    wait_until_caught_up(shared, to, 0).await?;

    let own = shared.identity.member_id;
    let (from_hex, to_hex) = (format!("{own:x}"), format!("{to:x}"));
    tracing::info!(
        local_member_id = from_hex,
        current_leader_member_id = from_hex,
        transferee_member_id = to_hex,
        "leadership transfer starting"
    );
    shared.consensus.transfer(to).await;

    let mut leadership = shared.leadership.clone();
    let is_other = |leader: &u64| *leader != own;
    let moved = leadership.wait_for(|known| known.leader.as_ref().is_some_and(is_other));
    let leader = moved.await.map_err(|_| MoveError::Stopped)?.leader;
    tracing::info!(
        local_member_id = from_hex,
        old_leader_member_id = from_hex,
        new_leader_member_id = leader.map(|id| format!("{id:x}")),
        "leadership transfer finished"
    );

    match leader == Some(to) {
        true => Ok(()),
        // A third member has won the election.
        false => Err(MoveError::Timeout),
    }
}

/// Waits until the target answers heartbeats and lacks at most `lag` entries.
async fn wait_until_caught_up(shared: &Shared, to: u64, lag: u64) -> Result<(), MoveError> {
    loop {
        if shared.leader() != LeaderLocation::Local {
            return Err(MoveError::NotLeader);
        }
        let status = shared.consensus.status();
        let target = status.peers.iter().find(|peer| peer.id == to);
        if target.is_some_and(|peer| has_caught_up(shared, peer, status.last_index, lag)) {
            return Ok(());
        }
        shared.runtime.clock.sleep(POLL_INTERVAL).await;
    }
}

fn has_caught_up(shared: &Shared, peer: &PeerStatus, last_index: u64, lag: u64) -> bool {
    peer.silent
        .is_some_and(|silent| silent < shared.settings.election)
        && peer.matched.unwrap_or(0) + lag >= last_index
}
