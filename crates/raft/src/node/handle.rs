//! [`Node`], the consensus part of a running member.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{BoxFuture, NetError, Network, Runtime, Service, Task, watch};
use catena_store::{Command, Member, Outcome, Reader};
use parking_lot::Mutex;

use super::{Config, Leadership, Shared, Status, log_tail, peer_service::PeerService, start};
use crate::{
    CallError, Health, LevelError, LinearizableReadError, MemberError, MoveError, Place,
    PlaceError, PlaceRequest, ProposeError, Remedy, StartError, StopCause,
    history::Side,
    leadership::transfer,
    members::{self, id, level, replacement},
    proposals::{self, ProposalQueue},
    read_index::{self, ReadIndexQueue, ThreadReadQueue},
    runtime::timeout,
    types::{TokioTypeConfig, TypeConfig},
    wire::MemberRequest,
};

/// The lowest method number for [`Node::register_handler`].
pub const CUSTOM_METHOD_MIN: u32 = 100;

/// Answers calls that other parts of a member send to the leader, such as lease renewals. The calls
/// share a connection with heartbeats, so they must be small.
pub trait Handler: Send + Sync + 'static {
    /// Answers a call of member `from`.
    fn call(&self, from: u64, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>>;
}

/// The consensus part of a running member, with its log and store. Clones share it.
/// [`Node::shutdown`] stops it.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) proposals: ProposalQueue,
    pub(crate) reads: Arc<ReadIndexQueue>,
    /// The background tasks, aborted at the end.
    pub(crate) tasks: Mutex<Vec<Task>>,
}

impl Node {
    /// Opens log and store, starts consensus, and bootstraps the cluster if `config` says so.
    /// Returns before there is a leader.
    ///
    /// The future is boxed, so that only this crate compiles the consensus code. Otherwise each
    /// crate that awaits the future would compile it again.
    pub fn start(
        runtime: Runtime,
        network: Arc<dyn Network>,
        config: Config,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::start_on::<TokioTypeConfig>(runtime, network, config))
    }

    /// Like [`Node::start`], with consensus on another asynchronous runtime, such as that of a
    /// simulation.
    pub async fn start_on<C: TypeConfig>(
        runtime: Runtime,
        network: Arc<dyn Network>,
        config: Config,
    ) -> Result<Self, StartError> {
        let inner = start::start::<C>(runtime, network, config).await?;
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// The member's id.
    pub fn member_id(&self) -> u64 {
        self.inner.shared.identity.member_id
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> u64 {
        self.inner.shared.identity.cluster_id
    }

    /// Stops this member if the refusal of a peer says that it was removed or has lost its data.
    pub(crate) fn stop_if_refused(&self, refusal: String) {
        self.inner.shared.stop_if_refused(&refusal);
    }

    /// Stops this member, because its data is wrong.
    pub fn stop_as_damaged(&self, what: String) {
        let remedy = Remedy::Replace;
        self.inner
            .shared
            .stop
            .set(StopCause::Store { what, remedy });
    }

    /// Stops this member because its data differs from that of a majority, and keeps it from starting
    /// with this data again.
    pub async fn stop_as_diverged(&self, cause: &str) {
        self.inner
            .shared
            .applier
            .history
            .stop_as_diverged(cause)
            .await;
    }

    /// Stops this member with a message that says what to do.
    pub fn stop_with_advice(&self, what: String) {
        let remedy = Remedy::SEE_MESSAGE;
        self.inner
            .shared
            .stop
            .set(StopCause::Store { what, remedy });
    }

    pub(crate) fn side(&self) -> Side {
        Side::of(&self.inner.shared)
    }

    /// Whether this member makes progress.
    pub fn health(&self) -> Health {
        self.inner.shared.health()
    }

    /// Whether this member was restored, and members from before the restore are running.
    pub fn has_restore_conflict(&self) -> bool {
        let shared = &self.inner.shared;
        shared.reports.old_members.are_running(shared.now())
    }

    /// Whether this member leads, and may have missed requests of its followers in the last seconds.
    pub fn may_be_unreachable(&self) -> bool {
        self.inner.shared.may_be_unreachable()
    }

    /// The service that answers the other members.
    pub fn service(&self) -> Arc<dyn Service> {
        Arc::new(PeerService {
            shared: self.inner.shared.clone(),
            reads: self.inner.reads.clone(),
        })
    }

    /// Reads the applied state.
    pub fn reader(&self) -> &Reader {
        &self.inner.shared.applier.reader
    }

    /// Replicates a command and returns its outcome, as applied on this member. A follower forwards
    /// the command to the leader. The error says whether the command may still take effect.
    /// Membership changes have methods of their own, except for the attributes that a member
    /// publishes of itself.
    pub async fn propose(&self, command: Command) -> Result<Outcome, ProposeError> {
        debug_assert!(proposals::may_be_proposed(&command));
        let Inner {
            shared, proposals, ..
        } = self.inner.as_ref();
        proposals.propose(shared, &command).await
    }

    /// Replicates commands in one log entry, but only if this member leads `term` when the entry is
    /// appended. For decisions that only the current leader may take, such as the expiry of leases.
    pub async fn propose_as_leader(
        &self,
        term: u64,
        commands: &[Command],
    ) -> Result<Vec<Outcome>, ProposeError> {
        proposals::propose_as_leader(&self.inner.shared, term, commands).await
    }

    /// Waits until the local store has applied everything that any member had committed when this
    /// was called. A read of the store is linearizable after that.
    pub async fn ensure_linearizable(&self) -> Result<(), LinearizableReadError> {
        self.inner
            .reads
            .ensure_linearizable(&self.inner.shared)
            .await
    }

    /// Waits for at most `limit` until the local store has applied the entries that the local log has now.
    /// On a leader, these include all entries that any member has applied. It sends no message.
    pub async fn wait_for_appended(&self, limit: Duration) {
        let shared = &self.inner.shared;
        // A single member has answered only the entries that it has applied.
        if let (_, Some(last)) = shared.applier.wal.bounds()
            && shared.single_member_term().is_none()
        {
            let applied = self.reader().wait_applied(last);
            timeout(shared.runtime.clock.as_ref(), limit, applied).await;
        }
    }

    /// Waits until a restarted member has applied its whole log again, which needs a quorum.
    ///
    /// A member of a cluster gives up after an election timeout, because an outdated state is better than none. It
    /// does not give up if its outdated state may permit more than the current one.
    pub async fn wait_for_log_tail(&self) {
        log_tail::wait(&self.inner.shared).await;
    }

    /// Creates a queue for the reads of one thread. The returned future serves it; run it on that
    /// thread until the queue is dropped.
    pub fn thread_read_queue(
        &self,
    ) -> (ThreadReadQueue, impl Future<Output = ()> + Send + 'static) {
        ThreadReadQueue::new(&self.inner.shared, &self.inner.reads)
    }

    /// Confirms that this member is the leader, or was within [`crate::LEADER_LEASE_MAX`]. Returns
    /// the term.
    pub async fn confirm_leader(&self) -> Result<u64, LinearizableReadError> {
        let shared = &self.inner.shared;
        if let Some(term) = shared.leader_lease_term() {
            return Ok(term);
        }
        let limit = shared.settings.election;
        let term = shared.consensus.confirm_leadership(limit).await?;
        let is_confirmed = read_index::confirmed_read_index(shared, limit)
            .await
            .is_some();
        match is_confirmed && shared.consensus.leadership().led_term() == Some(term) {
            true => Ok(term),
            false => Err(LinearizableReadError::Timeout),
        }
    }

    /// The current status. Indexes count from 1, as in etcd.
    pub fn status(&self) -> Status {
        let mut status = self.inner.shared.consensus.status();
        let known = *self.inner.shared.leadership.borrow();
        if known.term == status.term {
            (status.leader, status.role) = (known.leader, known.role);
        }
        // openraft's metrics show applied entries a little later.
        if let Some(applied) = self.reader().applied() {
            status.applied = status.applied.max(applied.index + 1);
        }
        status
    }

    /// Whether the cluster has no other member.
    pub fn is_single_member(&self) -> bool {
        self.inner.shared.applier.single_member.is_single()
    }

    /// The current leader, as it changes.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.shared.leadership.clone()
    }

    /// Adds a voter. It is listed as a voter at once, as in etcd, but votes only after it has
    /// caught up. So a member that never starts does not cost the quorum. Returns the new member
    /// and all members.
    pub async fn add_member(
        &self,
        peer_urls: Vec<String>,
    ) -> Result<(Member, Vec<Member>), MemberError> {
        let id = self.new_id(&peer_urls);
        let members = self
            .change(MemberRequest::AddVoter { id, peer_urls })
            .await?;
        added(id, members)
    }

    /// Adds a learner. Returns the new member and all members.
    pub async fn add_learner(
        &self,
        peer_urls: Vec<String>,
    ) -> Result<(Member, Vec<Member>), MemberError> {
        let id = self.new_id(&peer_urls);
        let members = self
            .change(MemberRequest::AddLearner { id, peer_urls })
            .await?;
        added(id, members)
    }

    /// Removes a member. Its id can never be used again. Returns the remaining members.
    pub async fn remove_member(&self, id: u64) -> Result<Vec<Member>, MemberError> {
        self.change(MemberRequest::Remove { id }).await
    }

    /// Promotes a learner that has caught up to a voter. Returns all members.
    pub async fn promote_member(&self, id: u64) -> Result<Vec<Member>, MemberError> {
        self.change(MemberRequest::Promote { id }).await
    }

    /// Replaces the peer URLs of a member. Returns all members.
    pub async fn update_member(
        &self,
        id: u64,
        peer_urls: Vec<String>,
    ) -> Result<Vec<Member>, MemberError> {
        self.change(MemberRequest::Update { id, peer_urls }).await
    }

    /// As the leader, gives a member without usable data a new id in place of its old one.
    pub async fn grant_place(&self, request: &PlaceRequest) -> Result<Place, PlaceError> {
        replacement::grant(&self.inner.shared, request).await
    }

    async fn change(&self, request: MemberRequest) -> Result<Vec<Member>, MemberError> {
        members::change(&self.inner.shared, request).await
    }

    fn new_id(&self, peer_urls: &[String]) -> u64 {
        let now = self.inner.shared.runtime.clock.unix_secs();
        id::member_id(peer_urls, "", Some(now))
    }

    /// Transfers leadership to another voter and waits until it leads.
    pub async fn move_leader(&self, to: u64) -> Result<(), MoveError> {
        let shared = &self.inner.shared;
        transfer::move_leader(shared, to, shared.settings.total_request_timeout).await
    }

    /// Sets the hook that runs each time before this member transfers leadership, in
    /// [`Node::move_leader`], [`Node::transfer_leadership_before_stop`] and [`Node::shutdown`]. It
    /// replaces the previous hook.
    ///
    /// The hook can write with [`Node::propose_as_leader`] what the next leader needs, such as
    /// lease checkpoints. No time limit applies to it, but it is dropped when this member loses its
    /// leadership. The member keeps the hook until it stops, so the hook should not keep the
    /// member: use [`std::sync::Weak`].
    pub fn before_transfer(
        &self,
        hook: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) {
        *self.inner.shared.transfer_hook.lock() = Some(Arc::new(hook));
    }

    /// Transfers leadership to the most suitable other voter, if this member leads. To be called
    /// when the member begins to stop, while clients are still served. After the hook, this takes
    /// at most one election timeout for each voter that it tries. The hook of
    /// [`Node::before_transfer`] does not run again after this; [`Node::shutdown`] tries once more
    /// if no member has taken over.
    pub async fn transfer_leadership_before_stop(&self) {
        let shared = &self.inner.shared;
        transfer::before_stop(shared, shared.settings.election).await;
    }

    /// Calls a method of the leader once. The leader may be this member. See
    /// [`Node::register_handler`] for the methods.
    pub async fn call_leader(
        &self,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.inner.shared.call_leader(method, body, timeout).await
    }

    /// Calls a method of another member once. See [`Node::register_handler`] for the methods.
    pub async fn call_member(
        &self,
        id: u64,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, NetError> {
        let network = &self.inner.shared.network;
        network.call(id, method, body, timeout).await
    }

    /// The level that the cluster is known to have reached; see [`crate::LEVEL`].
    pub fn level(&self) -> u32 {
        self.inner.shared.level.get()
    }

    /// Succeeds if all members, including learners, can apply the commands of `level`. Until that
    /// has succeeded once on any member, all members must answer.
    pub fn require_level(&self, level: u32) -> BoxFuture<'_, Result<(), LevelError>> {
        Box::pin(level::require(&self.inner.shared, &self.inner.reads, level))
    }

    /// Records a level that another member has reported.
    pub(crate) async fn adopt_level(&self, level: u32) -> Result<(), StartError> {
        level::adopt(&self.inner.shared, level).await
    }

    /// Answers calls of `method` with `handler`. `method` must be at least [`CUSTOM_METHOD_MIN`].
    pub fn register_handler(&self, method: u32, handler: Arc<dyn Handler>) {
        debug_assert!(method >= CUSTOM_METHOD_MIN);
        self.inner.shared.handlers.write().insert(method, handler);
    }

    /// Rewrites the files of the engine to return unused space to the file system. Reads and writes
    /// continue. Waits until applied store compactions have deleted their records, and while a
    /// snapshot is received, which replaces the files.
    pub async fn defragment(&self) -> Result<(), catena_store::Fatal> {
        self.inner.shared.applier.defragment().await
    }

    /// Completes with the cause when the member must exit.
    pub async fn stopped(&self) -> StopCause {
        self.inner.shared.stop.stopped().await
    }

    /// Transfers leadership if this member leads, then stops all tasks and closes log and store.
    pub async fn shutdown(&self) {
        let shared = &self.inner.shared;
        if shared.stop.get().is_none() {
            transfer::before_stop(shared, 2 * shared.settings.election).await;
        }
        shared.transfer_hook.lock().take();
        shared.stop.set(StopCause::Requested);
        shared.consensus.shutdown().await;
        if let Err(error) = shared.applier.close().await {
            // The log still has what the engine lacks.
            tracing::warn!(%error, "failed to flush store");
        }
        shared.applier.wal.clone().close().await;
        self.inner.tasks.lock().clear();
    }
}

fn added(id: u64, members: Vec<Member>) -> Result<(Member, Vec<Member>), MemberError> {
    let member = members.iter().find(|member| member.id == id).cloned();
    Ok((member.ok_or(MemberError::NotFound)?, members))
}
