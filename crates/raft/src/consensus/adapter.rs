//! Implements [`Consensus`] on openraft.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Duplex, NetError, watch};
use openraft::{
    ChangeMembers, Instant, LinearizerOption, Precondition, Raft, RaftMetrics, RaftState,
    ServerState,
    async_runtime::watch::WatchReceiver,
    entry::RaftPayload,
    errors::{
        ChangeMembershipError, ClientWriteError, ForwardReason, ForwardToLeader, InitializeError,
        LinearizableReadError, RaftError,
    },
    raft::{ChangeMembershipRequest, TransferLeaderRequest},
    type_config::TypeConfigExt,
};

use super::{ChangeOutcome, Configuration, Consensus, ReadIndexError, WriteOutcome, rpc_handler};
use crate::{
    Leadership, PeerStatus, Role, Status,
    history::Acknowledged,
    leadership::LeaderContact,
    runtime::timeout,
    storage::{EntryApplier, StateMachineHandle, position},
    types::{
        self, CommittedLeaderId, EncodedBatch, LogId, Membership, Payload, Peer, StoredMembership,
        TypeConfig, Vote,
    },
};

/// openraft and the state machine that it drives.
pub(crate) struct OpenraftAdapter<C: TypeConfig> {
    pub(crate) raft: Raft<C, StateMachineHandle>,
    pub(crate) applier: Arc<EntryApplier>,
    pub(crate) id: u64,
    /// Unlike the applier's contact, it leaves out the messages of a former leader.
    pub(crate) accepted_heartbeat: LeaderContact,
    /// After this time without a message from the leader, a follower reports no leader. After this
    /// time without an answer from a quorum, a leader no longer reports itself as leader.
    pub(crate) contact_timeout: Duration,
    /// How long the answer to a heartbeat waits for the sync of earlier entries.
    pub(crate) heartbeat_wait: Duration,
    /// How long an answer to entries waits for the next one, if it repeats the one before.
    pub(crate) repeated_answer_delay: Duration,
    /// A member whose sync takes longer answers no heartbeat, because it is of no use to its leader.
    pub(crate) sync_wait_max: Duration,
    /// How long the receiver of a snapshot waits for the next part.
    pub(crate) snapshot_timeout: Duration,
}

impl<C: TypeConfig> Clone for OpenraftAdapter<C> {
    fn clone(&self) -> Self {
        Self {
            raft: self.raft.clone(),
            applier: self.applier.clone(),
            accepted_heartbeat: self.accepted_heartbeat.clone(),
            ..*self
        }
    }
}

impl<C: TypeConfig> OpenraftAdapter<C> {
    fn metrics<T>(&self, read: impl FnOnce(&RaftMetrics<C>) -> T) -> T {
        // The guard blocks openraft's core, so it is dropped at once.
        read(&self.raft.metrics().borrow_watched())
    }

    /// Removes the leader from `reported` if the contact to it is lost.
    ///
    /// openraft reports a leader until another one is elected. In etcd a leader steps down when it
    /// loses its quorum, and followers forget a leader that is silent. This does the same. `age` is
    /// the time since `reported` last changed, or since a follower has resumed after a pause.
    fn forget_stale_leader(&self, reported: Leadership, age: Duration) -> Leadership {
        let silent = match reported.leader {
            None => return reported,
            Some(leader) if leader == self.id => self.quorum_silence(),
            Some(_) => self.applier.leader_contact.elapsed(),
        };
        if silent.unwrap_or(Duration::MAX).min(age) < self.contact_timeout {
            return reported;
        }

        let role = match reported.role {
            Role::Leader => Role::Follower,
            other => other,
        };
        Leadership {
            leader: None,
            role,
            ..reported
        }
    }

    pub(crate) fn committed(&self) -> Option<LogId> {
        self.metrics(|metrics| metrics.local_committed)
    }

    fn write_error(error: ClientWriteError<C>) -> WriteOutcome {
        match error {
            ClientWriteError::ForwardToLeader(to) => not_leader(&to),
            ClientWriteError::LogEntryDiscarded(_) => WriteOutcome::LeaderChanged,
            ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_) => WriteOutcome::NotNow,
        }
    }

    async fn linearize(&self, option: LinearizerOption) -> Result<u64, ReadIndexError> {
        match self.raft.get_read_linearizer(option).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                Err(match to.reason {
                    ForwardReason::NotLeader => ReadIndexError::NotLeader(to.leader_id),
                    ForwardReason::LeadershipTransfer | ForwardReason::LeaseExpired => {
                        ReadIndexError::NoQuorum
                    }
                })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ReadIndexError::NoQuorum)
            }
            Err(RaftError::Fatal(_)) => Err(ReadIndexError::Stopped),
        }
    }

    fn change_outcome<T>(result: Result<T, RaftError<C, ClientWriteError<C>>>) -> ChangeOutcome {
        let error = match result {
            Ok(_) => return ChangeOutcome::Applied,
            Err(RaftError::Fatal(_)) => return ChangeOutcome::Stopped,
            Err(RaftError::APIError(error)) => error,
        };

        match error {
            ClientWriteError::ForwardToLeader(to) => match not_leader(&to) {
                WriteOutcome::NotLeader(leader) => ChangeOutcome::NotLeader(leader),
                _ => ChangeOutcome::Busy,
            },
            ClientWriteError::LogEntryDiscarded(_) => ChangeOutcome::Unknown,
            ClientWriteError::PreconditionFailed(_) => ChangeOutcome::Busy,
            ClientWriteError::ChangeMembershipError(error) => match error {
                ChangeMembershipError::InProgress(_)
                | ChangeMembershipError::UncommittedLeaderLog(_) => ChangeOutcome::Busy,
                other => ChangeOutcome::Refused(other.to_string()),
            },
        }
    }
}

fn not_leader<C: TypeConfig>(to: &ForwardToLeader<C>) -> WriteOutcome {
    match to.reason {
        ForwardReason::NotLeader => WriteOutcome::NotLeader(to.leader_id),
        ForwardReason::LeadershipTransfer | ForwardReason::LeaseExpired => WriteOutcome::NotNow,
    }
}

fn precondition<C: TypeConfig>(latest: Option<LogId>) -> [Precondition<C>; 1] {
    [Precondition::LastMembershipLogId {
        last_membership_log_id: latest,
    }]
}

/// Whether these members are a quorum in every configuration; during a change by joint consensus
/// there are two.
fn are_quorum(members: &BTreeSet<u64>, membership: &Membership) -> bool {
    membership.get_joint_config().iter().all(|voters| {
        let present = voters.intersection(members).count();
        present > voters.len() / 2
    })
}

fn leadership(
    state: ServerState,
    vote: &Vote,
    leader: Option<u64>,
    membership: &StoredMembership,
    id: u64,
) -> Leadership {
    let role = match state {
        ServerState::Leader => Role::Leader,
        ServerState::Candidate => Role::Candidate,
        ServerState::Learner
            if membership.membership().get_node(&id).is_some()
                && !membership.voter_ids().any(|voter| voter == id) =>
        {
            Role::Learner
        }
        ServerState::Learner | ServerState::Follower | ServerState::Shutdown => Role::Follower,
    };

    Leadership {
        leader,
        term: vote.leader_id.term,
        role,
    }
}

fn one_based<'a>(log_id: impl Into<Option<&'a LogId>>) -> u64 {
    log_id.into().map_or(0, |log_id| log_id.index + 1)
}

impl<C: TypeConfig> Consensus for OpenraftAdapter<C> {
    fn write(&self, commands: EncodedBatch, fence: u64) -> BoxFuture<'_, WriteOutcome> {
        Box::pin(async move {
            let (responder, applied) = C::responder();
            let write = self.raft.write(commands).responder(responder);
            let write = write.with_leader(CommittedLeaderId::new(fence));
            if write.await.is_err() {
                return WriteOutcome::Stopped;
            }

            match applied.await {
                Ok(Ok(_)) => WriteOutcome::Applied,
                Ok(Err(error)) => Self::write_error(error),
                Err(_) => WriteOutcome::Stopped,
            }
        })
    }

    fn read_index_confirmed_by(&self, votes: Vec<(u64, Vote)>) -> BoxFuture<'_, Option<u64>> {
        let own = self.id;
        let confirm = move |state: &RaftState<C>| {
            let ours = state.vote_ref();
            let leads = ours.committed && ours.leader_id.voted_for == own;
            let confirming = votes
                .iter()
                .filter(|(_, vote)| vote.leader_id == ours.leader_id);
            let confirming = confirming.map(|(id, _)| *id).chain([own]).collect();

            let memberships = [
                state.membership_state.effective(),
                state.membership_state.committed(),
            ];
            let is_quorum = || {
                memberships
                    .into_iter()
                    .all(|stored| are_quorum(&confirming, stored.membership()))
            };
            if !leads || !is_quorum() {
                return None;
            }

            let committed = state.cluster_committed();
            let committed = committed.filter(|id| id.leader_id.term == ours.leader_id.term);
            // The commit index of an earlier term may be lower than what the leader of that term
            // has answered to clients. But all of that is in this leader's log.
            let read_index = committed.or(state.log_ids.last());
            read_index.map(|id| id.index)
        };
        Box::pin(async move { self.raft.with_raft_state(confirm).await.ok()? })
    }

    fn confirm_leadership(&self, wait: Duration) -> BoxFuture<'_, Result<u64, ReadIndexError>> {
        Box::pin(async move {
            let before = self.leadership();
            let term = before
                .led_term()
                .ok_or(ReadIndexError::NotLeader(before.leader))?;
            let option = LinearizerOption::new(None, true).with_wait_timeout(wait);
            self.linearize(option).await?;
            let after = self.leadership();
            match after.led_term() == Some(term) {
                true => Ok(term),
                false => Err(ReadIndexError::NotLeader(after.leader)),
            }
        })
    }

    fn confirmed_within(&self, limit: Duration) -> Option<u64> {
        let now = C::now();
        self.metrics(|metrics| {
            let term = metrics.current_term;
            // openraft may mistake an old answer for a new one. So a quorum must also have answered
            // recent heartbeats.
            let acked = metrics.last_quorum_acked?.into_inner();
            let is_recent = now.saturating_duration_since(acked) < limit;
            if metrics.state != ServerState::Leader || !is_recent {
                return None;
            }

            let answers = &self.applier.heartbeat_answers;
            let clock = &self.applier.runtime.clock;
            let mut confirming = answers.within(limit, term, clock.now());
            confirming.insert(self.id);

            let memberships = [
                &metrics.membership_config,
                &metrics.committed_membership_config,
            ];
            let is_quorum = memberships
                .into_iter()
                .all(|stored| are_quorum(&confirming, stored.membership()));
            is_quorum.then_some(term)
        })
    }

    fn backlog(&self) -> u64 {
        self.metrics(|metrics| {
            one_based(&metrics.local_committed).saturating_sub(one_based(&metrics.last_applied))
        })
    }

    fn status(&self) -> Status {
        let now = C::now();
        self.metrics(|metrics| {
            let leadership = leadership(
                metrics.state,
                &metrics.vote,
                metrics.current_leader,
                &metrics.membership_config,
                self.id,
            );

            let heartbeats = metrics.heartbeat.as_ref();
            let peer = |(id, matched): (&u64, &Option<LogId>)| PeerStatus {
                id: *id,
                matched: matched.as_ref().map(|matched| matched.index + 1),
                silent: heartbeats
                    .and_then(|heartbeats| heartbeats.get(id).copied().flatten())
                    .map(|at| now.saturating_duration_since(at.into_inner())),
            };

            Status {
                leader: leadership.leader,
                term: leadership.term,
                role: leadership.role,
                committed: one_based(&metrics.local_committed),
                applied: one_based(&metrics.last_applied),
                last_index: metrics.last_log_index.map_or(0, |index| index + 1),
                purged: one_based(&metrics.purged),
                peers: metrics
                    .replication
                    .iter()
                    .flatten()
                    .filter(|(id, _)| **id != self.id)
                    .map(peer)
                    .collect(),
            }
        })
    }

    fn leadership(&self) -> Leadership {
        self.metrics(|metrics| {
            leadership(
                metrics.state,
                &metrics.vote,
                metrics.current_leader,
                &metrics.membership_config,
                self.id,
            )
        })
    }

    fn track_leadership(&self, sender: watch::Sender<Leadership>) -> BoxFuture<'static, ()> {
        let mut metrics = self.raft.server_metrics();
        let adapter = self.clone();
        Box::pin(async move {
            let clock = adapter.applier.runtime.clock.clone();
            let mut last_seen = (Leadership::default(), clock.now());
            let mut last_check = clock.now();
            loop {
                metrics.borrow_and_update();
                let now = adapter.leadership();

                // After a pause of this process, the leader needs time to connect again. Until then,
                // a client that requires a leader must not be refused.
                let was_paused = clock.now() > last_check + adapter.contact_timeout / 2;
                let has_other_leader = sender.borrow().leader.is_some_and(|id| id != adapter.id);
                last_check = clock.now();
                if now != last_seen.0 || (was_paused && has_other_leader) {
                    last_seen = (now, clock.now());
                }

                let age = clock.now().saturating_sub(last_seen.1);
                let known = adapter.forget_stale_leader(now, age);
                sender.send_if_modified(|before| std::mem::replace(before, known) != known);

                // openraft ticks five times for each heartbeat. A follower needs that only for an election,
                // which cannot begin until 3/4 of `contact_timeout` after a heartbeat.
                let is_following = matches!(now.role, Role::Follower | Role::Learner)
                    && (adapter.accepted_heartbeat.elapsed())
                        .is_some_and(|it| it < adapter.contact_timeout / 4);
                adapter.raft.runtime_config().tick(!is_following);

                // A leader that becomes silent changes no metrics, so the contact is checked
                // regularly.
                let changed = timeout(
                    clock.as_ref(),
                    adapter.contact_timeout / 8,
                    metrics.changed(),
                )
                .await;
                if matches!(changed, Some(Err(_))) {
                    return;
                }
            }
        })
    }

    fn stopped(&self) -> BoxFuture<'static, String> {
        let mut metrics = self.raft.server_metrics();
        let all = self.raft.metrics();
        Box::pin(async move {
            // The channel closes when openraft's core ends. The metrics then hold the reason.
            while metrics.changed().await.is_ok() {}
            match &all.borrow_watched().running_state {
                Err(fatal) => fatal.to_string(),
                Ok(()) => "core ended".to_owned(),
            }
        })
    }

    fn matched(&self, id: u64) -> Option<Acknowledged> {
        self.metrics(|metrics| {
            let entry = metrics.replication.as_ref()?.get(&id)?.as_ref()?;
            Some(Acknowledged::Matched {
                term: metrics.current_term,
                entry: position(entry),
            })
        })
    }

    fn configuration(&self) -> Configuration {
        self.metrics(|metrics| {
            let stored = &metrics.membership_config;
            Configuration {
                log_id: *stored.log_id(),
                voters: stored.voter_ids().collect(),
                peers: stored
                    .nodes()
                    .map(|(id, peer)| (*id, peer.clone()))
                    .collect(),
            }
        })
    }

    fn quorum_silence(&self) -> Option<Duration> {
        let now = C::now();
        self.metrics(|metrics| {
            // A single voter needs no answers, and openraft records none.
            if metrics
                .membership_config
                .voter_ids()
                .all(|id| id == self.id)
            {
                return Some(Duration::ZERO);
            }
            let acked = metrics.last_quorum_acked?.into_inner();
            Some(now.saturating_duration_since(acked))
        })
    }

    fn change(
        &self,
        latest: Option<LogId>,
        voters: BTreeSet<u64>,
        peers: BTreeMap<u64, Peer>,
        commands: EncodedBatch,
    ) -> BoxFuture<'_, ChangeOutcome> {
        Box::pin(async move {
            let Some(membership) = types::membership(voters, peers) else {
                return ChangeOutcome::Refused(
                    "the configuration has no voter, or a voter that is not a member".to_owned(),
                );
            };
            let payload = Payload::normal(commands);
            let result = self
                .raft
                .append_membership(membership, payload, precondition(latest))
                .await;
            Self::change_outcome(result)
        })
    }

    fn set_peer(
        &self,
        latest: Option<LogId>,
        id: u64,
        peer: Peer,
        commands: EncodedBatch,
    ) -> BoxFuture<'_, ChangeOutcome> {
        Box::pin(async move {
            let nodes = ChangeMembers::SetNodes(BTreeMap::from([(id, peer)]));
            let request = ChangeMembershipRequest::new(nodes, true)
                .with_payload(Payload::blank(), Payload::normal(commands))
                .with_preconditions(precondition(latest));
            Self::change_outcome(self.raft.change_membership_with_payload(request).await)
        })
    }

    fn transfer(&self, to: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(fatal) = self.raft.trigger().transfer_leader(to).await {
                tracing::debug!(%fatal, "leadership not transferred: consensus has stopped");
            }
        })
    }

    fn last_entry(&self) -> BoxFuture<'_, Option<(u64, u64)>> {
        let last = |state: &RaftState<C>| state.log_ids.last().copied();
        Box::pin(async move {
            let last = self.raft.with_raft_state(last).await.ok()??;
            Some((last.leader_id.term, last.index))
        })
    }

    fn take_over(&self, leader: u64, term: u64) -> BoxFuture<'_, ()> {
        // Only the election of a leadership transfer ignores the leases of the voters.
        let request = TransferLeaderRequest::new(Vote::new_committed(term, leader), self.id, None);
        Box::pin(async move {
            let result = self.raft.handle_transfer_leader(request).await;
            tracing::debug!(?result, "requested an election");
        })
    }

    fn initialize(&self, peers: BTreeMap<u64, Peer>) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            match self.raft.initialize(peers).await {
                Ok(()) => Ok(true),
                // The member has a log, or a vote, even if it was a vote for another first member.
                Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(false),
                Err(error) => Err(error.to_string()),
            }
        })
    }

    fn is_initialized(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move { self.raft.is_initialized().await.unwrap_or(true) })
    }

    fn snapshot(&self, last: LogId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut metrics = self.raft.metrics();
            if self.raft.trigger().snapshot().await.is_err() {
                return;
            }
            while metrics.borrow_watched().snapshot < Some(last) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        })
    }

    fn purge(&self, upto: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(fatal) = self.raft.trigger().purge_log(upto).await {
                tracing::debug!(%fatal, "log not purged: consensus has stopped");
            }
        })
    }

    fn answer(
        &self,
        from: u64,
        method: u32,
        body: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(rpc_handler::handle_call(self, from, method, body))
    }

    fn receive_entries(&self, from: u64, stream: Duplex) -> BoxFuture<'static, ()> {
        Box::pin(rpc_handler::receive_entries(self.clone(), from, stream))
    }

    fn receive_snapshot(&self, from: u64, stream: Duplex) -> BoxFuture<'static, ()> {
        Box::pin(rpc_handler::receive_snapshot(self.clone(), from, stream))
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.raft.shutdown().await.is_err() {
                tracing::warn!("consensus has panicked");
            }
        })
    }
}
