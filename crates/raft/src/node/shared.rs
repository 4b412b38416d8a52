//! State that the tasks of a running member share.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::{NetError, Network, Runtime, watch};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;

use super::{Handler, Leadership, StopSignal};
use crate::{
    CallError, ClusterLevel, StopCause,
    consensus::Consensus,
    data_dir::identity::Identity,
    health::Monitor,
    history::{PeerKind, report::Reports},
    leadership::{LeaderContact, takeover::Takeover, transfer::TransferHook},
    runtime::timeout,
    storage::EntryApplier,
    wire::method,
};

/// The longest time for which [`Node::confirm_leader`](crate::Node::confirm_leader) can succeed on a
/// leader that has a successor. It does not depend on the settings, which may differ between members.
pub const LEADER_LEASE_MAX: Duration = Duration::from_millis(500);

/// Times and limits from the configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) heartbeat: Duration,
    pub(crate) election: Duration,
    pub(crate) total_request_timeout: Duration,
    pub(crate) strict_reconfig: bool,
    pub(crate) learners_max: usize,
}

/// Shared by the tasks, the peer service and the handle of a member.
pub(crate) struct Shared {
    pub(crate) identity: Identity,
    pub(crate) data_dir: PathBuf,
    pub(crate) level: ClusterLevel,
    pub(crate) settings: Settings,
    pub(crate) runtime: Runtime,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) applier: Arc<EntryApplier>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) stop: StopSignal,
    pub(crate) handlers: RwLock<HashMap<u32, Arc<dyn Handler>>>,
    /// Set during a leadership transfer: proposals wait.
    pub(crate) transferring: AtomicBool,
    /// Held during a membership change or leadership transfer: one at a time.
    pub(crate) reconfiguring: Semaphore,
    /// Runs before leadership is transferred; see [`crate::Node::before_transfer`].
    pub(crate) transfer_hook: Mutex<Option<TransferHook>>,
    /// When the current leader became known, in nanoseconds of the clock.
    pub(crate) leader_since: AtomicU64,
    pub(crate) takeover: Takeover,
    /// When another member has last called this one.
    pub(crate) incoming_call: LeaderContact,
    pub(crate) reports: Reports,
    pub(crate) monitor: Monitor,
}

/// Where the leader is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderLocation {
    /// This member leads.
    Local,
    /// Another member leads.
    Remote(u64),
    /// No leader is known.
    Unknown,
}

impl Shared {
    /// The leader, as far as known.
    pub(crate) fn leader(&self) -> LeaderLocation {
        let known = *self.leadership.borrow();
        self.locate(known)
    }

    /// Where the leader of `known` is.
    pub(crate) fn locate(&self, known: Leadership) -> LeaderLocation {
        match known.leader {
            Some(id) if id != self.identity.member_id => LeaderLocation::Remote(id),
            Some(_) if known.led_term().is_some() => LeaderLocation::Local,
            Some(_) | None => LeaderLocation::Unknown,
        }
    }

    /// The term that this member leads, if it is the only member and has applied everything that
    /// was committed before that term. Its applied state then contains every write that was ever
    /// answered.
    pub(crate) fn single_member_term(&self) -> Option<u64> {
        let term = self.leadership.borrow().led_term()?;
        let is_single =
            self.applier.single_member.is_single() && self.applier.is_applied_term(term);
        is_single.then_some(term)
    }

    /// The term that this member leads, if no message is needed to confirm it: it is the only
    /// member, or a quorum has answered it so recently that the leader lease holds. During a
    /// leadership transfer the lease proves nothing.
    ///
    /// Followers ignore the lease after a restart, or if this member's port refuses them. So another
    /// leader may have been elected up to [`LEADER_LEASE_MAX`] before this returns `None`.
    pub(crate) fn leader_lease_term(&self) -> Option<u64> {
        let confirmed = || {
            let is_stable = !self.transferring.load(Ordering::SeqCst);
            let lease = LEADER_LEASE_MAX.min(self.settings.election / 2);
            is_stable.then(|| self.consensus.confirmed_within(lease))?
        };
        self.single_member_term().or_else(confirmed)
    }

    pub(crate) fn now(&self) -> Duration {
        self.runtime.clock.now()
    }

    /// Waits until the leader changes, for at most `limit`.
    pub(crate) async fn wait_for_leader_change(&self, limit: Duration) {
        let change = next_change(self.leadership.clone());
        let _changed_or_late = timeout(self.runtime.clock.as_ref(), limit, change).await;
    }

    /// Completes when `leader` is not known to lead `term` any more, or the member stops.
    pub(crate) async fn deposed(&self, leader: u64, term: u64) {
        let mut leadership = self.leadership.clone();
        let is_deposed = |known: &Leadership| (known.leader, known.term) != (Some(leader), term);
        let _or_stopped = leadership.wait_for(is_deposed).await;
    }

    /// Records when the leader changes.
    pub(crate) async fn track_leader(self: Arc<Self>) {
        let mut leadership = self.leadership.clone();
        let mut known = Leadership::default();
        loop {
            let now = *leadership.borrow_and_update();
            if (now.leader, now.term) != (known.leader, known.term) {
                let since = self.now().as_nanos() as u64;
                self.leader_since.store(since, Ordering::Relaxed);
                tracing::info!(
                    leader = now.leader.map(|id| format!("{id:x}")),
                    term = now.term,
                    "leader changed"
                );
            }

            known = now;
            if leadership.changed().await.is_err() {
                return;
            }
        }
    }

    /// When the current leader became known.
    pub(crate) fn leader_since(&self) -> Duration {
        Duration::from_nanos(self.leader_since.load(Ordering::Relaxed))
    }

    /// Whether this member had contact with the leader after `time`; as leader, with a quorum.
    pub(crate) fn connected_after(&self, time: Duration) -> bool {
        let contact = match self.leader() {
            LeaderLocation::Local => {
                let silent = self.consensus.quorum_silence();
                silent.map(|silent| self.now().saturating_sub(silent))
            }
            LeaderLocation::Remote(_) | LeaderLocation::Unknown => {
                self.applier.leader_contact.last()
            }
        };
        contact.is_some_and(|contact| contact >= time)
    }

    /// Calls a method of the leader once.
    pub(crate) async fn call_leader(
        &self,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        match self.leader() {
            LeaderLocation::Local => Ok(self
                .call_handler(self.identity.member_id, method, body)
                .await?),
            LeaderLocation::Remote(id) => Ok(self.network.call(id, method, body, timeout).await?),
            LeaderLocation::Unknown => Err(CallError::NoLeader),
        }
    }

    /// Answers a call with the handler that is registered for the method.
    pub(crate) async fn call_handler(
        &self,
        from: u64,
        method: u32,
        body: Bytes,
    ) -> Result<Bytes, NetError> {
        let handler = self.handlers.read().get(&method).cloned();
        match handler {
            Some(handler) => handler.call(from, body).await,
            None => Err(NetError::Refused(method::unknown_method_refusal(method))),
        }
    }

    /// Stops this member if the refusal of a peer says that it was removed or has lost its data.
    pub(crate) fn stop_if_refused(&self, refusal: &str) {
        if method::is_removed_refusal(refusal) {
            self.applier.removed.notify_one();
        } else if method::is_data_loss_refusal(refusal) {
            self.stop.set(StopCause::Refused(refusal.to_owned()));
        }
    }

    /// The other voters and learners.
    pub(crate) fn peer_ids(&self) -> Vec<u64> {
        let ids = self.consensus.configuration().peers.into_keys();
        ids.filter(|id| *id != self.identity.member_id).collect()
    }

    /// The encoded vote with which this member confirms a leader for a read. It is empty if that
    /// leader is known to have a successor.
    pub(crate) fn current_vote(&self) -> Bytes {
        if self.applier.history.is_vote_outdated() {
            return Bytes::new();
        }
        self.applier.wal.vote().unwrap_or_default()
    }

    /// Refuses a member that has applied other entries than this one.
    pub(crate) fn check_same_history(&self, peer: u64) -> Result<(), NetError> {
        if self.applier.history.peer_kind(peer) == Some(PeerKind::OtherHistory) {
            let own = self.identity.member_id;
            let text = format!("the members {own:x} and {peer:x} have different histories");
            return Err(NetError::Refused(text));
        }
        Ok(())
    }

    /// Refuses members that were removed.
    pub(crate) fn check_not_removed(&self, from: u64) -> Result<(), NetError> {
        match self.applier.reader.is_removed(from) {
            true => Err(NetError::Refused(method::removed_refusal(from))),
            false => Ok(()),
        }
    }
}

/// Never completes once consensus has ended. A retry loop would otherwise occupy the thread that must stop
/// the member.
async fn next_change<T>(mut receiver: watch::Receiver<T>) {
    receiver.mark_unchanged();
    if receiver.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn end_of_consensus_is_no_change_of_leader() {
        let (sender, receiver) = watch::channel(1);
        drop(sender);
        assert!(next_change(receiver).now_or_never().is_none(), "it spins");
    }
}
