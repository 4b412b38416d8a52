//! The order in which things become durable: a vote before it is sent, the log before the engine,
//! the engine before the log is purged.

use std::{
    io,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use catena_runtime::{BoxFuture, Disk, File, OpenMode, Runtime, SystemDisk};
use catena_store::{
    Store,
    backend::{Backend, Engine},
};
use catena_wal::Wal;
use futures_util::{poll, stream};
use openraft::{
    RaftLogReader,
    entry::RaftEntry,
    storage::{RaftLogStorage, RaftStateMachine},
};
use tokio::{sync::Semaphore, time::timeout};

use super::open_storage;
use crate::{
    StopCause,
    members::SingleMember,
    node::NoopObserver,
    replication::CatchUpLimiter,
    storage::{EntryApplier, LogStorage, StateMachineHandle, log_id},
    types::{CommittedLeaderId, Entry, LogId, Payload, TokioTypeConfig, Vote},
    wire,
};

/// The system's disk, but each sync waits for a permit.
struct GatedDisk(Arc<Semaphore>);

impl Disk for GatedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        SystemDisk.open(path, mode)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        SystemDisk.create_dir_all(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        SystemDisk.list(path)
    }
    fn exists(&self, path: &Path) -> bool {
        SystemDisk.exists(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        SystemDisk.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        SystemDisk.remove(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        SystemDisk.remove_dir_all(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        SystemDisk.sync_dir(path)
    }
    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        SystemDisk.real_path(path)
    }
    fn sync_delay(&self) -> BoxFuture<'static, ()> {
        let gate = self.0.clone();
        Box::pin(async move {
            let permit = gate.acquire_owned().await;
            permit.expect("the semaphore is never closed").forget();
        })
    }
}

#[tokio::test]
async fn a_vote_counts_once_it_is_durable() {
    let dir = tempfile::tempdir().unwrap();
    let syncs = Arc::new(Semaphore::new(0));
    let runtime = Runtime {
        disk: Arc::new(GatedDisk(syncs.clone())),
        ..Runtime::system()
    };
    let (wal, _) = Wal::open(&runtime, dir.path(), catena_wal::Options::default()).unwrap();

    let catch_up = CatchUpLimiter::new(runtime.clock.clone(), 16 << 20, 256 << 20);
    let mut log = LogStorage::new(
        runtime,
        wal.clone(),
        Arc::new(SingleMember::new(1)),
        crate::history::HistoryGuard::lenient(dir.path()),
        Arc::new(catch_up),
        Arc::new(NoopObserver),
    );

    let vote = Vote::new(7, 1);
    {
        let mut saving = pin!(RaftLogStorage::<TokioTypeConfig>::save_vote(
            &mut log, &vote
        ));
        let at_once = poll!(&mut saving).is_ready();
        assert!(!at_once, "the vote was reported before it was durable");

        let known = wal
            .vote()
            .map(|known| wire::decode::<Vote>(&known).unwrap());
        assert_eq!(
            known,
            Some(vote),
            "a read index request would carry an older vote"
        );
        syncs.add_permits(1);
        saving.await.unwrap();
    }

    let read = RaftLogReader::<TokioTypeConfig>::read_vote(&mut log)
        .await
        .unwrap();
    assert_eq!(read, Some(vote));

    // Closing the log needs some more syncs.
    syncs.add_permits(16);
    drop(log);
    wal.close().await;
}

async fn apply_entry(applier: &Arc<EntryApplier>, index: u64) {
    let at = LogId::new(CommittedLeaderId::new(1), index);
    let entry = <Entry as RaftEntry>::new(at, Payload::default());
    let entries = stream::iter([Ok((entry, None))]);
    let mut handle = StateMachineHandle::new(applier.clone());
    RaftStateMachine::<TokioTypeConfig>::apply(&mut handle, entries)
        .await
        .unwrap();
}

/// The id of the last entry in an engine.
fn applied(backend: &Arc<dyn Backend>) -> Option<LogId> {
    let store = Store::open(backend.clone(), catena_store::Options::default()).unwrap();
    store.applied().map(log_id)
}

#[tokio::test]
async fn engine_flush_waits_for_a_durable_log() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Runtime::system();
    let storage = open_storage(&runtime, dir.path(), Engine::Memory);
    storage.wal.close().await;
    apply_entry(&storage.applier, 1).await;

    let flushes = storage
        .applier
        .clone()
        .run_engine_flushes(storage.engine_requests);
    let _running = runtime.tasks.spawn("flush", Box::pin(flushes));

    // The log is closed, so it cannot become durable.
    assert!(storage.applier.flush().await.is_err());
    assert_eq!(
        applied(&storage.backend),
        None,
        "the engine is ahead of the log"
    );
}

/// The second entry comes during the pause after a flush, and no later entry asks for another one.
#[tokio::test]
async fn last_entry_reaches_the_engine_without_a_request() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Runtime::system();
    let storage = open_storage(&runtime, dir.path(), Engine::Memory);
    let applier = storage.applier;
    let flushes = applier.clone().run_engine_flushes(storage.engine_requests);
    let _running = runtime.tasks.spawn("flush", Box::pin(flushes));

    let mut durable = applier.watch_durable();
    for index in [1, 2] {
        apply_entry(&applier, index).await;
        let flushed = timeout(Duration::from_secs(60), durable.changed()).await;
        flushed.expect("the entry is never flushed").unwrap();
        assert_eq!(applied(&storage.backend).unwrap().index, index);
    }
    storage.wal.close().await;
}

/// openraft would log an error if the state machine failed earlier.
#[tokio::test]
async fn clean_shutdown_applies_entries_until_the_engine_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Runtime::system();
    let storage = open_storage(&runtime, dir.path(), Engine::Memory);
    let applier = storage.applier;
    applier.stop.set(StopCause::Requested);
    apply_entry(&applier, 1).await;
    let flushes = applier.clone().run_engine_flushes(storage.engine_requests);
    let _running = runtime.tasks.spawn("flush", Box::pin(flushes));
    applier.close().await.unwrap();
    assert!(applier.wait_for_engine().await.is_err());
    storage.wal.close().await;
}

#[tokio::test]
async fn log_is_purged_only_up_to_the_engine() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Runtime::system();
    let storage = open_storage(&runtime, dir.path(), Engine::Memory);
    apply_entry(&storage.applier, 1).await;

    let reported = {
        let mut flush = pin!(storage.applier.flush());
        let at_once = poll!(&mut flush).is_ready();
        assert!(!at_once, "reported before the engine has it");
        let flushes = storage
            .applier
            .clone()
            .run_engine_flushes(storage.engine_requests);
        let _running = runtime.tasks.spawn("flush", Box::pin(flushes));
        flush.await.unwrap()
    };
    assert!(reported.last.is_some());
    assert_eq!(applied(&storage.backend), reported.last);
    storage.wal.close().await;
}
