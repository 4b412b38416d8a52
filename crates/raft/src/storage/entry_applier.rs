//! Applies committed entries to the state machine, [`catena_store::Store`].
//!
//! Applying an entry is synchronous and in memory.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use catena_runtime::{Runtime, watch};
use catena_store::{
    Command, Entry as StoreEntry, Fatal, MemberChange, Outcome, Reader, Request, Store,
    backend::{Backend, Engine},
};
use catena_wal::{OperationTimer, Wal};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};

use super::{
    convert::{log_id, membership_error, position, stored_membership},
    engine_flush::{self, DurableState, EngineRequest},
    snapshot::PreparedSnapshot,
};
use crate::{
    AppliedEntry, Observer, Remedy, StopCause,
    history::HistoryGuard,
    leadership::LeaderContact,
    log_retention::{LogMeter, SnapshotTracker},
    members::{SingleMember, id},
    node::StopSignal,
    proposals::{PendingBatches, batch},
    replication::{CommitNotify, HeartbeatAnswers},
    runtime::blocking,
    transport::AddressBook,
    types::{Entry, LogId, Membership, Peer, StoredMembership},
    wire,
};

/// Maximum number of applied bytes that are not yet in the engine. At this limit, entries wait. It
/// bounds the memory for this state, and the log that is applied again after a crash.
const UNFLUSHED_BYTES_MAX: usize = 64 << 20;

/// Applies entries to the store. Also holds the channels and notifications that the store shares
/// with the other tasks of a member.
pub(crate) struct EntryApplier {
    pub(crate) runtime: Runtime,
    pub(crate) wal: Wal,
    pub(crate) reader: Reader,
    pub(crate) pending: PendingBatches,
    pub(crate) stop: StopSignal,
    pub(crate) history: Arc<HistoryGuard>,
    /// Times the flushes of the engine.
    pub(crate) flush_timer: OperationTimer,
    /// Times the snapshots that this member receives.
    pub(crate) snapshot_timer: OperationTimer,
    pub(super) store: Mutex<Store>,
    member_id: u64,
    addresses: AddressBook,
    /// Requests to the task that writes to the engine.
    pub(super) engine_requests: mpsc::Sender<EngineRequest>,
    /// Signals that an entry was applied.
    pub(super) applied: Notify,
    /// Signals that a delayed flush may have to begin at once.
    pub(super) flush_urgent: Notify,
    /// Signals that a batch was flushed to the engine.
    pub(super) engine_flushed: Notify,
    pub(super) durable: watch::Sender<DurableState>,
    /// Counts applied proposals and bytes, to decide when the log is purged.
    pub(crate) meter: Mutex<LogMeter>,
    /// Which storage engine is used.
    pub(super) engine: Engine,
    /// The open storage engine. It is replaced when a snapshot is installed.
    pub(super) backend: Mutex<Arc<dyn Backend>>,
    pub(super) snap_dir: PathBuf,
    pub(super) compaction_pause: Duration,
    /// Whether a defragmentation waits for store compactions, which then do not pause.
    pub(super) is_compaction_awaited: watch::Sender<bool>,
    pub(super) observer: Arc<dyn Observer>,
    /// Signals that the log has grown enough to be purged.
    pub(crate) log_full: Notify,
    /// Held while a snapshot is received and while the engine is defragmented: one at a time.
    pub(crate) snapshot_lock: Arc<Semaphore>,
    /// Term of the last applied entry.
    applied_term: watch::Sender<u64>,
    /// Counts the changes of members.
    members_version: watch::Sender<u64>,
    /// Whether this member is the only one.
    pub(crate) single_member: Arc<SingleMember>,
    /// Followers that receive snapshots.
    pub(crate) snapshot_tracker: Arc<SnapshotTracker>,
    /// Followers that need the commit index at once.
    pub(crate) commit_notify: Arc<CommitNotify>,
    /// When the last answered heartbeat to each member was sent.
    pub(crate) heartbeat_answers: Arc<HeartbeatAnswers>,
    /// The last contact with a leader.
    pub(crate) leader_contact: LeaderContact,
    /// Signals that this member was removed: an applied entry or a refusal of another member says
    /// so.
    pub(crate) removed: Arc<Notify>,
}

/// The arguments of [`EntryApplier::new`].
pub(crate) struct EntryApplierParts {
    pub(crate) runtime: Runtime,
    pub(crate) wal: Wal,
    pub(crate) store: Store,
    pub(crate) stop: StopSignal,
    pub(crate) history: Arc<HistoryGuard>,
    pub(crate) member_id: u64,
    pub(crate) addresses: AddressBook,
    pub(crate) meter: LogMeter,
    pub(crate) engine: Engine,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) snap_dir: PathBuf,
    pub(crate) compaction_pause: Duration,
    pub(crate) observer: Arc<dyn Observer>,
}

/// Maximum number of requests that wait for the flush task. Only log purges, snapshots and
/// shutdown send requests, and each of them waits for its answer.
const ENGINE_REQUESTS_MAX: usize = 16;

impl EntryApplier {
    /// Creates the applier, and the queue for [`EntryApplier::run_engine_flushes`].
    pub(crate) fn new(
        parts: EntryApplierParts,
    ) -> Result<(Arc<Self>, mpsc::Receiver<EngineRequest>), Fatal> {
        let (engine_requests, queue) = mpsc::channel(ENGINE_REQUESTS_MAX);
        let proposer_id = parts.runtime.random.next_u64();
        let durable = DurableState::of(&parts.store)
            .map_err(|error| membership_error(&parts.snap_dir, error))?;
        let applier = Arc::new(Self {
            reader: parts.store.reader(),
            pending: PendingBatches::new(proposer_id),
            stop: parts.stop,
            history: parts.history,
            flush_timer: OperationTimer::new(parts.runtime.clock.clone()),
            snapshot_timer: OperationTimer::new(parts.runtime.clock.clone()),
            store: Mutex::new(parts.store),
            member_id: parts.member_id,
            addresses: parts.addresses,
            engine_requests,
            applied: Notify::new(),
            flush_urgent: Notify::new(),
            engine_flushed: Notify::new(),
            durable: watch::Sender::new(durable),
            meter: Mutex::new(parts.meter),
            engine: parts.engine,
            backend: Mutex::new(parts.backend),
            snap_dir: parts.snap_dir,
            compaction_pause: parts.compaction_pause,
            is_compaction_awaited: watch::Sender::new(false),
            observer: parts.observer,
            log_full: Notify::new(),
            removed: Arc::default(),
            snapshot_lock: Arc::new(Semaphore::new(1)),
            single_member: Arc::new(SingleMember::new(parts.member_id)),
            snapshot_tracker: Arc::default(),
            commit_notify: Arc::default(),
            heartbeat_answers: Arc::default(),
            leader_contact: LeaderContact::new(parts.runtime.clock.clone()),
            applied_term: watch::Sender::new(0),
            members_version: watch::Sender::new(0),
            wal: parts.wal,
            runtime: parts.runtime,
        });

        applier.update_addresses();
        applier.check_removed();
        Ok((applier, queue))
    }

    /// Runs the task that writes to the engine, until [`EntryApplier::close`].
    pub(crate) async fn run_engine_flushes(self: Arc<Self>, queue: mpsc::Receiver<EngineRequest>) {
        engine_flush::run(self.clone(), queue).await;
        // Wakes an apply that waits for the engine, which is closed now.
        self.engine_flushed.notify_waiters();
    }

    /// What the engine has made durable.
    pub(crate) fn durable(&self) -> DurableState {
        self.durable.borrow().clone()
    }

    /// Changes with each flush of the engine.
    pub(crate) fn watch_durable(&self) -> watch::Receiver<DurableState> {
        self.durable.subscribe()
    }

    /// The term of the last applied entry. When it changes, all waiting clients of earlier entries
    /// have been answered.
    pub(crate) fn applied_term(&self) -> watch::Receiver<u64> {
        self.applied_term.subscribe()
    }

    /// Whether the last applied entry is of `term`.
    pub(crate) fn is_applied_term(&self, term: u64) -> bool {
        *self.applied_term.borrow() == term
    }

    /// Changes with every change of members.
    pub(crate) fn members_version(&self) -> watch::Receiver<u64> {
        self.members_version.subscribe()
    }

    /// Writes all applied changes to the storage engine, and waits until they are durable.
    pub(crate) async fn flush(&self) -> io::Result<DurableState> {
        let (done, flushed) = oneshot::channel();
        self.request(EngineRequest::Flush { done }, flushed).await?;
        Ok(self.durable())
    }

    /// Rewrites the files of the engine, after the store compactions that are in progress. A
    /// received snapshot replaces these files. So this waits until a snapshot in progress is
    /// installed, and no snapshot is received until the rewrite has ended, even if the caller gives
    /// up.
    pub(crate) async fn defragment(&self) -> Result<(), Fatal> {
        let closed = || Fatal::Engine("the store is closed".to_owned());
        let snapshot_lock = self.snapshot_lock.clone();
        let no_snapshot = snapshot_lock.acquire_owned().await.map_err(|_| closed())?;
        tokio::select! {
            biased;
            () = self.finish_compactions() => {}
            _ = self.stop.stopped() => return Err(closed()),
        }
        let reader = self.reader.clone();
        blocking(&self.runtime, "defragment", move || {
            let _until_it_ends = no_snapshot;
            reader.defragment()
        })
        .await
    }

    /// Signals the removal of this member if the applied state contains it.
    pub(super) fn check_removed(&self) {
        if self.reader.is_removed(self.member_id) {
            self.removed.notify_one();
        }
    }

    pub(super) async fn install(&self, prepared: Box<PreparedSnapshot>) -> io::Result<()> {
        let (done, installed) = oneshot::channel();
        self.request(EngineRequest::Install { prepared, done }, installed)
            .await
    }

    pub(super) async fn request(
        &self,
        request: EngineRequest,
        answer: oneshot::Receiver<io::Result<()>>,
    ) -> io::Result<()> {
        let closed = || io::Error::other("the store is closed");
        self.engine_requests
            .send(request)
            .await
            .map_err(|_| closed())?;
        self.flush_urgent.notify_one();
        answer.await.map_err(|_| closed())?
    }

    /// Waits while too much applied state is not yet in the engine. Fails if the member stops.
    pub(super) async fn wait_for_engine(&self) -> io::Result<()> {
        loop {
            let engine_flushed = self.engine_flushed.notified();
            match self.stop.get() {
                // openraft logs each failure as an error. So a clean shutdown lets it apply the
                // last entries, until the engine is closed.
                Some(StopCause::Requested) if !self.engine_requests.is_closed() => {}
                Some(reason) => return Err(io::Error::other(reason)),
                None => {}
            }

            {
                let store = self.store.lock();
                if store.pending_bytes() + store.frozen_bytes() < UNFLUSHED_BYTES_MAX {
                    return Ok(());
                }
            }
            self.applied.notify_one();
            engine_flushed.await;
        }
    }

    /// Applies an entry and answers the local clients that wait for it. Returns the number of its
    /// commands.
    pub(super) fn apply(&self, entry: &Entry) -> io::Result<usize> {
        let is_first_entry = entry.log_id.index == 0;
        let (batch_id, commands) = match &entry.payload.membership {
            _ if !entry.payload.commands.is_empty() => {
                let (batch_id, commands) = batch::decode(&entry.payload.commands)
                    .map_err(|error| self.invalid_entry(entry, &error))?;
                (Some(batch_id), commands)
            }
            Some(membership) if is_first_entry => (None, vec![bootstrap(membership)]),
            _ => (None, Vec::new()),
        };

        let members_change = commands
            .iter()
            .any(|command| matches!(command.request, Request::Member(_)));

        let removes_this_member = |command: &Command| {
            matches!(
                command.request,
                Request::Member(MemberChange::Remove { id }) if id == self.member_id
            )
        };
        let removed = commands.iter().any(removes_this_member);
        let count = commands.len();
        self.record_in_history(entry, batch_id)?;

        let is_own = batch_id.is_some_and(|id| self.pending.is_own(id));
        let store_entry = StoreEntry {
            position: position(&entry.log_id),
            membership: entry.payload.membership.as_deref().map(wire::encode),
            commands,
        };
        let outcomes = self
            .execute(store_entry, is_own)
            .map_err(|fatal| self.engine_failed(&fatal))?;

        self.observe(entry);
        self.applied.notify_one();
        if engine_flush::is_urgent(&self.store.lock()) {
            self.flush_urgent.notify_one();
        }
        if members_change || entry.payload.membership.is_some() {
            self.update_addresses();
            self.members_version.send_modify(|version| *version += 1);
        }
        if removed {
            self.removed.notify_one();
        }

        if let Some(batch_id) = batch_id {
            self.pending.deliver(batch_id, outcomes);
        }
        if let Some(membership) = &entry.payload.membership {
            self.single_member
                .membership_applied(entry.log_id.index, membership);
        }

        let term = entry.log_id.leader_id.term;
        self.applied_term
            .send_if_modified(|applied| std::mem::replace(applied, term) != term);

        let bytes = entry.payload.commands.0.len();
        if self.meter.lock().applied(entry.log_id.index, count, bytes) {
            self.log_full.notify_one();
        }
        Ok(count)
    }

    fn record_in_history(&self, entry: &Entry, batch_id: Option<batch::BatchId>) -> io::Result<()> {
        let entry = position(&entry.log_id);
        self.history.advance(|order| order.apply(entry))?;
        self.history
            .record_applied(entry, batch_id.map(|id| id.proposer_id ^ id.seq));
        Ok(())
    }

    /// Executes the commands of an entry. If they may take long, the other tasks of this thread
    /// move to another thread, so that no heartbeat is delayed. Only this member's own batches have
    /// outcomes.
    fn execute(&self, entry: StoreEntry, is_own: bool) -> Result<Vec<Outcome>, Fatal> {
        let apply = |entry| {
            let mut store = self.store.lock();
            if is_own {
                store.apply(entry)
            } else {
                store.apply_unanswered(entry).map(|()| Vec::new())
            }
        };

        if !entry.commands.iter().any(Command::may_take_long) {
            return apply(entry);
        }
        let mut entry = Some(entry);
        let mut applied = None;
        self.runtime.tasks.in_place(&mut || {
            applied = entry.take().map(apply);
        });
        applied.expect("in_place runs the closure before it returns")
    }

    fn observe(&self, entry: &Entry) {
        let membership = entry.payload.membership.as_deref();
        self.observer.applied(&AppliedEntry {
            position: position(&entry.log_id),
            commands: &entry.payload.commands.0,
            voters: membership.map(|membership| membership.voter_ids().collect()),
            revision: self.reader.revision(),
        });
    }

    /// Publishes the addresses of the members in the store. The configured addresses stay in use
    /// until the store has members.
    pub(super) fn update_addresses(&self) {
        let members = self.reader.members();
        if members.present.is_empty() {
            return;
        }
        let urls = |member: &catena_store::Member| (member.id, member.peer_urls.clone());
        self.addresses.replace(members.present.values().map(urls));
    }

    /// Stops the member: the store cannot continue.
    pub(super) fn fail(&self, what: String, remedy: Remedy) -> io::Error {
        let stop = StopCause::Store {
            what: what.clone(),
            remedy,
        };
        self.stop.set(stop);
        self.engine_flushed.notify_waiters();
        io::Error::other(what)
    }

    pub(super) fn engine_failed(&self, fatal: &Fatal) -> io::Error {
        self.fail(fatal.to_string(), Remedy::of_store(fatal))
    }

    fn invalid_entry(&self, entry: &Entry, error: &batch::BatchError) -> io::Error {
        let what = format!("cannot decode entry {}: {error}", entry.log_id);
        self.fail(what, Remedy::of_batch(error))
    }

    pub(super) fn invalid_membership(&self, error: wire::DecodeError) -> io::Error {
        self.engine_failed(&membership_error(&self.snap_dir, error))
    }

    pub(super) fn applied_state(&self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let store = self.store.lock();
        Ok((
            store.applied().map(log_id),
            stored_membership(store.membership())?,
        ))
    }
}

/// The command that records the first members. It is derived from the configuration in the first
/// log entry, which all members have, so it needs no entry of its own.
fn bootstrap(membership: &Membership) -> catena_store::Command {
    let voters: Vec<u64> = membership.voter_ids().collect();
    let member = |(id, peer): (&u64, &Peer)| catena_store::Member {
        id: *id,
        name: peer.name.clone(),
        peer_urls: peer.peer_urls.clone(),
        client_urls: Vec::new(),
        is_learner: !voters.contains(id),
    };
    catena_store::Command::new(Request::Member(MemberChange::Bootstrap {
        cluster_id: id::cluster_id(&voters),
        members: membership.nodes().map(member).collect(),
    }))
}
