//! One run of a member.

use std::{path::Path, sync::Arc};

use catena_raft::{Config, Introducer, Node, Observer, StartError, identity};
use catena_runtime::Runtime;
use catena_server::MemberCore;
use catena_store::{Member, Position, backend::Engine};
use tokio::sync::oneshot;

use super::{
    Cluster, name,
    pause::{PEER_STREAM, PausableRuntime, PausableService, PausableTasks, PauseControl},
};
use crate::sim::{self, SimRng};

catena_raft::type_config! {
    /// The openraft configuration on virtual time.
    Sim on PausableRuntime
}

const CLUSTER_ID: u64 = 0xca7e;

/// The data directory on the disk of a member.
pub(crate) const DATA_DIR: &str = "/data";

/// The log, in the data directory.
pub(crate) const LOG_DIR: &str = "member/wal";

/// The engine and received snapshots, in the data directory.
pub(crate) const ENGINE_DIR: &str = "member/snap";

/// The name of a task that executes a client's operation.
const CALL: &str = "call";

/// The name that the server gives to the task of a watch.
const WATCH: &str = "embedded-watch";

/// A running member.
pub(crate) struct Process {
    pub(crate) id: u64,
    /// Identifies this process among those of the member.
    pub(crate) process_number: u64,
    pub(crate) node: Node,
    pub(crate) core: MemberCore,
    pub(super) introducer: Introducer,
    runtime: Runtime,
    pause: PauseControl,
}

impl Process {
    /// Opens the files on the disk, or creates a new cluster.
    pub(super) async fn start(
        cluster: &Cluster,
        (id, process_number): (u64, u64),
        mut runtime: Runtime,
        initial: Option<Vec<Member>>,
        observer: Arc<dyn Observer>,
    ) -> Result<Self, StartError> {
        let pause = PauseControl::default();
        cluster
            .invariants()
            .add_process(id, process_number, pause.clone());
        runtime.tasks = Arc::new(PausableTasks {
            inner: runtime.tasks,
            pause: pause.clone(),
        });

        let settings = cluster.settings();
        let identity = identity::open(&runtime, Path::new(DATA_DIR), CLUSTER_ID, id)?;
        let config = Config {
            initial,
            engine: Engine::Redb,
            heartbeat: settings.heartbeat,
            election: settings.election,
            pre_vote: settings.pre_vote,
            log_proposals_max: settings.log_proposals.0,
            log_proposals_keep: settings.log_proposals.1,
            store: settings.store.clone(),
            wal: catena_wal::Options {
                segment_bytes: settings.segment_bytes,
                cache_bytes: settings.cache_bytes,
                ..catena_wal::Options::default()
            },
            observer,
            ..Config::new(DATA_DIR, identity)
        };

        let introducer = config.introducer.clone();
        let network = cluster.net().port(id, introducer.clone());
        let start = Node::start_on::<Sim>(runtime.clone(), network, config);
        let node = pause.wrap("start", start).await?;
        if let Some(contact) = cluster.first_contact(id) {
            contact.deliver(&node).await;
        }

        let service = PausableService {
            inner: node.service(),
            pause: pause.clone(),
        };
        if cluster.process_number(id) == process_number {
            cluster.net().attach(id, Arc::new(service));
        }

        let server = settings.server(&name(id));
        let core = MemberCore::open(server, runtime.clone(), node.clone());
        Ok(Self {
            id,
            process_number,
            node,
            introducer,
            core: core.expect("the metrics of a new member are not registered yet"),
            runtime,
            pause,
        })
    }

    /// Runs `work` in the process. Returns `None` if the process ends before. Dropping the future
    /// cancels the work, as when a client disconnects.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (done, answer) = oneshot::channel();
        let work = Box::pin(async move {
            // The caller may have given up.
            let _gone = done.send(work.await);
        });
        let _until_answered = self.runtime.tasks.spawn(CALL, work);
        answer.await.ok()
    }

    /// Suspends the process.
    pub(crate) fn pause(&self) {
        self.pause.pause();
    }

    /// Resumes the process. Returns the number of suspended tasks.
    pub(crate) fn resume(&self) -> usize {
        self.pause.resume()
    }

    /// Resumes the process with its tasks in random order.
    pub(crate) fn resume_in_random_order(&self, rng: &SimRng) {
        self.pause.resume_in_random_order(rng);
    }

    /// The number of tasks for clients: calls and watches.
    pub(crate) fn client_tasks(&self) -> (usize, usize) {
        (self.pause.tasks(CALL), self.pause.tasks(WATCH))
    }

    /// The number of streams from other members.
    pub(crate) fn peer_streams(&self) -> usize {
        self.pause.tasks(PEER_STREAM)
    }

    /// Ends the process. What is left of it has lost its disk and network, and ends by itself.
    pub(super) fn end(self: Arc<Self>) {
        self.pause.resume();
        sim::spawn(async move { self.node.shutdown().await });
    }

    /// The term in which the member considers itself leader.
    pub(crate) fn led_term(&self) -> Option<u64> {
        self.node.leadership().borrow().led_term()
    }

    /// The last applied position and the revision, for traces.
    pub(crate) fn state(&self) -> (Option<Position>, i64) {
        (self.node.reader().applied(), self.node.reader().revision())
    }
}
