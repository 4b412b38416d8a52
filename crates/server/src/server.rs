//! The state that all handlers of a member share.

use std::{
    pin::pin,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_raft::{Leadership, Node};
use catena_runtime::{Runtime, Task, watch};
use catena_store::Reader;
use futures_util::FutureExt;
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::{
    MemberOptions,
    audit::Audit,
    auth::{PasswordHasher, TokenCache},
    clients::Clients,
    config::ServerConfig,
    connection,
    error::{engine_error_status, to_status},
    lease::Lessor,
    metrics::ServerMetrics,
    migration::OldTokens,
    read::{ReadTurns, ResponseMemory},
    v3rpc::grpc::memory_budget::MemoryBudget,
};

/// The etcd version that this member is compatible with. It is announced to clients and operators.
pub const ETCD_VERSION: &str = "3.7.1";

/// The cluster version and the storage version. As in etcd, only major and minor count and the
/// patch is 0.
pub const CLUSTER_VERSION: &str = "3.7.0";

/// Number of consecutive checks without a leader after which streams that require a leader are
/// closed.
const LEADERLESS_CHECKS_MAX: u32 = 3;

/// Limit of the memory for incomplete requests of all clients: about 85 requests of the default
/// size limit, 1.5 MiB. A client that sends slowly keeps its part until [`crate::v3rpc`] aborts the
/// request.
const REQUEST_MEMORY_BYTES_MAX: usize = 128 << 20;

/// Limit of the memory for the large WebSocket messages of the JSON gateway.
const WEBSOCKET_MEMORY_BYTES_MAX: usize = 128 << 20;

/// Number of client writes in progress. High enough that, even on a slow disk, the next batch fills
/// while others are written and replicated; low enough that accepted writes are answered before
/// their timeout. Further writes wait, and their requests are not read; see [`crate::v3rpc`].
const CONCURRENT_WRITES_MAX: usize = 2048;

/// How far a member has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StartStage {
    /// gRPC calls wait.
    Starting,
    /// Clients are served. A restarted member reaches this stage without a quorum, so that it can
    /// answer serializable reads.
    Serving,
    /// The member has written to the log since it started, so it follows a leader with a quorum.
    Ready,
}

/// The parts of a member that handlers use, shared behind one `Arc`.
pub(crate) struct Server {
    pub(crate) config: Arc<ServerConfig>,
    pub(crate) options: MemberOptions,
    pub(crate) runtime: Runtime,
    pub(crate) node: Node,
    pub(crate) reader: Reader,
    pub(crate) lessor: Lessor,
    pub(crate) tokens: TokenCache,
    pub(crate) old_tokens: OldTokens,
    pub(crate) passwords: PasswordHasher,
    pub(crate) metrics: ServerMetrics,
    /// `None` if the audit log is off.
    pub(crate) audit: Option<Audit>,
    /// Memory of incomplete requests.
    pub(crate) request_memory: MemoryBudget,
    /// Memory of large responses that clients have not read yet.
    pub(crate) response_memory: ResponseMemory,
    /// Memory of large WebSocket messages, which are converted to JSON as a whole.
    pub(crate) websocket_memory: MemoryBudget,
    pub(crate) reads: ReadTurns,
    pub(crate) clients: Clients,
    /// Limits concurrent client writes.
    pub(crate) write_permits: Semaphore,
    /// See [`crate::reclaim::turn`].
    pub(crate) wants_to_defragment: AtomicBool,
    /// Cancelled when the member stops serving.
    pub(crate) stopping: CancellationToken,
    leadership: watch::Receiver<Leadership>,
    /// Counts how often the leader was considered lost; see [`Server::track_leader`].
    leader_losses: watch::Sender<u64>,
    stage: watch::Sender<StartStage>,
    /// Whether clients must wait, because authentication is about to be enabled.
    pub(crate) is_auth_pending: watch::Sender<bool>,
}

impl Server {
    pub(crate) fn new(
        config: ServerConfig,
        options: MemberOptions,
        runtime: Runtime,
        node: Node,
        metrics: ServerMetrics,
        audit: Option<Audit>,
    ) -> Self {
        let reader = node.reader().clone();
        let leadership = node.leadership();
        Self {
            lessor: Lessor::default(),
            tokens: TokenCache::default(),
            old_tokens: OldTokens::new(&reader),
            passwords: PasswordHasher::default(),
            request_memory: MemoryBudget::new(REQUEST_MEMORY_BYTES_MAX),
            response_memory: ResponseMemory::new(),
            websocket_memory: MemoryBudget::new(WEBSOCKET_MEMORY_BYTES_MAX),
            reads: ReadTurns::new(runtime.clone()),
            clients: Clients::new(),
            write_permits: Semaphore::new(CONCURRENT_WRITES_MAX),
            wants_to_defragment: AtomicBool::new(false),
            stopping: CancellationToken::new(),
            leader_losses: watch::Sender::new(0),
            stage: watch::Sender::new(StartStage::Starting),
            is_auth_pending: watch::Sender::new(options.waits_for_auth),
            config: Arc::new(config),
            options,
            runtime,
            node,
            reader,
            metrics,
            audit,
            leadership,
        }
    }

    /// The leader, term and role as far as this member knows.
    pub(crate) fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    /// A receiver that is notified when leadership changes.
    pub(crate) fn leadership_changes(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// The id of the leader, if known.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.leadership().leader
    }

    /// Whether this member is a learner, according to the replicated member list.
    pub(crate) fn is_learner(&self) -> bool {
        let members = self.reader.members();
        let own = members.present.get(&self.node.member_id());
        own.is_some_and(|member| member.is_learner)
    }

    /// A response header with the current term.
    pub(crate) fn header(&self, revision: i64) -> pb::ResponseHeader {
        let term = self.reader.applied().map_or(0, |position| position.term);
        self.header_with_term(revision, term)
    }

    /// The response header of a request that was applied in `term`.
    pub(crate) fn header_with_term(&self, revision: i64, term: u64) -> pb::ResponseHeader {
        pb::ResponseHeader {
            cluster_id: self.node.cluster_id(),
            member_id: self.node.member_id(),
            revision,
            raft_term: term,
        }
    }

    /// ReadIndex: waits until this member has applied everything that was committed when the call
    /// began. A local read after that is linearizable.
    pub(crate) async fn ensure_linearizable(&self) -> Result<(), Status> {
        connection::ensure_linearizable(&self.node)
            .await
            .map_err(|error| {
                self.metrics.read_indexes_failed.inc();
                to_status(error)
            })
    }

    /// [`run_blocking`] on the runtime of this member.
    pub(crate) fn run_blocking<T, F>(
        &self,
        name: &'static str,
        work: F,
    ) -> impl Future<Output = Result<T, Status>> + Send + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        run_blocking(&self.runtime, name, work)
    }

    /// The gRPC status of a failed read.
    pub(crate) fn read_error_status(&self, error: catena_store::ReadError) -> Status {
        match error {
            catena_store::ReadError::Refused(refused) => to_status(refused),
            catena_store::ReadError::Fatal(fatal) => engine_error_status(&fatal),
        }
    }

    /// Completes when the member has reached `stage`.
    pub(crate) async fn reached(&self, stage: StartStage) {
        if *self.stage.borrow() >= stage {
            return;
        }
        // `self` owns the sender, so waiting cannot fail.
        let mut current = self.stage.subscribe();
        let _sender_lives = current.wait_for(|current| *current >= stage).await;
    }

    /// Sets the stage that the member has reached.
    pub(crate) fn set_stage(&self, stage: StartStage) {
        self.stage.send_replace(stage);
    }

    /// Completes when there has been no leader for so long that a client that requires one should
    /// connect to another member.
    pub(crate) async fn leader_lost(&self) {
        let _sender_lives = self.leader_losses.subscribe().changed().await;
    }

    /// Waits briefly for a leader. A member knows none during a vote, and just after it returns from
    /// a pause as the former leader. A refusal at that moment would end the watches of etcd's client.
    pub(crate) async fn wait_for_election(&self) {
        let mut leadership = self.leadership.clone();
        let elected = async {
            let _stopped = leadership.wait_for(|known| known.leader.is_some()).await;
        };
        self.with_timeout(2 * self.config.heartbeat, elected).await;
    }

    /// Counts leader changes, and checks once per election timeout whether there is a leader. As in
    /// etcd, a leader that was lost and returns is counted again. Runs until the member stops.
    pub(crate) async fn track_leader(&self) {
        let mut leadership = self.leadership.clone();
        let mut next_check = self.runtime.clock.sleep(self.config.election);
        let (mut last_leader, mut leaderless_checks) = (None, 0);
        loop {
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() { return },
                () = &mut next_check => {
                    next_check = self.runtime.clock.sleep(self.config.election);
                    leaderless_checks = match self.leader() {
                        Some(_) => 0,
                        None => leaderless_checks + 1,
                    };
                    if leaderless_checks == LEADERLESS_CHECKS_MAX {
                        self.leader_losses.send_modify(|losses| *losses += 1);
                    }
                }
            }

            let leader = leadership.borrow_and_update().leader;
            if leader.is_some() && leader != last_leader {
                self.metrics.leader_changes.inc();
            }
            last_leader = leader;
        }
    }

    /// Spawns a task. It is aborted when the returned handle is dropped.
    pub(crate) fn spawn(
        &self,
        name: &'static str,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> Task {
        self.runtime.tasks.spawn(name, Box::pin(future))
    }

    /// Runs `future` with the timeout for requests. `None` if it did not complete in time.
    pub(crate) async fn with_request_timeout<T>(
        &self,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        self.with_timeout(self.config.request_timeout(), future)
            .await
    }

    /// Runs `future` with a timeout. `None` if it did not complete in time.
    pub(crate) async fn with_timeout<T>(
        &self,
        limit: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        let mut future = pin!(future);
        // Most futures are ready at once and need no timer.
        if let Some(result) = future.as_mut().now_or_never() {
            return Some(result);
        }
        tokio::select! {
            biased;
            result = future => Some(result),
            () = self.runtime.clock.sleep(limit) => None,
        }
    }
}

/// Runs `work` on a thread for blocking tasks. It starts at once, not when the future is first polled.
pub(crate) fn run_blocking<T, F>(
    runtime: &Runtime,
    name: &'static str,
    work: F,
) -> impl Future<Output = Result<T, Status>> + Send + use<T, F>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let (done, result) = oneshot::channel();
    let run = move || {
        // The caller may have been dropped.
        let _caller_gone = done.send(work());
    };
    let ran = runtime.tasks.blocking(name, Box::new(run));
    async move {
        ran.await;
        result.await.map_err(|_| errors::STOPPED.into())
    }
}
