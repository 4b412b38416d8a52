//! The state that readers, the writer and the flusher share, with the newest published [`State`].
//!
//! Lock order: `hub`, then `records`. Neither lock is held while the storage engine works.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use catena_runtime::watch;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::broadcast;

use super::{
    KvHash, Options,
    state::{Metadata, State},
};
use crate::{
    AuthVersion, Fatal, LeaseChange, Position, lease,
    mvcc::{EngineView, Layer, RecordStore},
    watch::{EventBatch, Hub},
};

/// Number of compaction hashes that are kept, as in etcd.
const COMPACTION_HASHES_MAX: usize = 10;

/// The state that readers, the writer and the flusher share.
pub(crate) struct SharedState {
    state: ArcSwap<State>,
    /// The records of the next state. This lock orders publications by the writer and by the
    /// flusher.
    records: Mutex<CurrentRecords>,
    hub: Mutex<Hub>,
    /// Index of the last applied entry.
    pub(crate) applied: watch::Sender<Option<u64>>,
    /// Revision of the last compaction whose deletions are durable.
    pub(crate) compacted: watch::Sender<i64>,
    pub(crate) auth_version: watch::Sender<AuthVersion>,
    pub(crate) lease_changes: broadcast::Sender<LeaseChange>,
    hashes: Mutex<VecDeque<KvHash>>,
    /// Bytes of changes that are applied and not frozen.
    pub(crate) pending_bytes: AtomicUsize,
    /// Bytes of changes that are frozen and not flushed.
    pub(crate) frozen_bytes: AtomicUsize,
    /// Number of applied writes that count against the storage quota.
    pub(crate) quota_write_count: AtomicUsize,
    /// Held while a batch is written to the engine, or while the view of the engine is replaced.
    pub(crate) flush_lock: Mutex<()>,
}

/// The current records. `install_epoch` counts the snapshots that were installed before.
struct CurrentRecords {
    records: RecordStore,
    install_epoch: u64,
    /// The previous view of the engine, if an entry or a read was using it when it was replaced.
    previous_view: Option<Arc<EngineView>>,
}

impl SharedState {
    pub(crate) fn new(
        metadata: Metadata,
        engine: EngineView,
        compacted: i64,
        options: &Options,
    ) -> Self {
        let records = RecordStore::new(engine);
        Self {
            records: Mutex::new(CurrentRecords {
                records: records.clone(),
                install_epoch: 0,
                previous_view: None,
            }),
            hub: Mutex::new(Hub::new(metadata.revision, options)),
            applied: watch::Sender::new(metadata.applied.map(|position| position.index)),
            compacted: watch::Sender::new(compacted),
            auth_version: watch::Sender::new(metadata.auth.version()),
            lease_changes: lease::change_channel(),
            hashes: Mutex::default(),
            pending_bytes: AtomicUsize::new(0),
            frozen_bytes: AtomicUsize::new(0),
            quota_write_count: AtomicUsize::new(0),
            flush_lock: Mutex::new(()),
            state: ArcSwap::from_pointee(State { metadata, records }),
        }
    }

    /// The newest state.
    pub(crate) fn load(&self) -> Arc<State> {
        self.state.load_full()
    }

    /// Applied position of the newest state. Does not clone the state.
    pub(crate) fn position(&self) -> Option<Position> {
        self.state.load().metadata.applied
    }

    /// Calls `read` with the metadata of the newest state. Does not clone the state.
    pub(crate) fn with_metadata<T>(&self, read: impl FnOnce(&Metadata) -> T) -> T {
        read(&self.state.load().metadata)
    }

    pub(crate) fn hub(&self) -> MutexGuard<'_, Hub> {
        self.hub.lock()
    }

    /// The current records and their install epoch.
    pub(crate) fn records(&self) -> (RecordStore, u64) {
        let current = self.records.lock();
        (current.records.clone(), current.install_epoch)
    }

    /// Publishes a new state and its events, both under the lock of the hub. So no watcher joins
    /// the hub between the two.
    pub(crate) fn publish(&self, metadata: &Metadata, batches: Vec<Arc<EventBatch>>) {
        let mut hub = self.hub.lock();
        self.store(metadata, &self.records.lock());
        hub.publish(batches, metadata.revision);
        drop(hub);
        self.notify_applied(metadata);
    }

    /// Closes the open layer and opens a new one.
    pub(crate) fn open_layer(&self, metadata: &Metadata) {
        let mut current = self.records.lock();
        let layers = current.records.layers.iter().cloned();
        current.records.layers = layers.chain([Arc::new(Layer::new())]).collect();
        self.store(metadata, &current);
    }

    /// Replaces the view of the engine by a newer one, and removes the layer `flushed`, whose
    /// records the new view contains. Does nothing if a snapshot was installed since
    /// `install_epoch`.
    pub(crate) fn replace_engine_view(
        &self,
        engine: EngineView,
        install_epoch: u64,
        flushed: Option<&Arc<Layer>>,
    ) {
        let mut current = self.records.lock();
        if current.install_epoch != install_epoch {
            return;
        }

        let replaced = std::mem::replace(&mut current.records.engine, Arc::new(engine));
        if let Some(flushed) = flushed {
            let layers = current.records.layers.iter();
            let left = layers.filter(|layer| !Arc::ptr_eq(layer, flushed)).cloned();
            current.records.layers = left.collect();
        }

        let metadata = self.state.load().metadata.clone();
        self.store(&metadata, &current);

        // If a defragmentation has replaced the engine, dropping its last view closes the old
        // files, which takes time. So this happens here, without the lock. If an entry or a read
        // still uses the view, the next call drops it.
        let is_used = Arc::strong_count(&replaced) > 1;
        let used = is_used.then(|| replaced.clone());
        let unused = std::mem::replace(&mut current.previous_view, used);
        drop(current);
        drop((replaced, unused));
    }

    /// Replaces the whole state and returns the old one. Watchers continue from the revision that
    /// they have reached, with the history of the new state.
    pub(crate) fn replace(
        &self,
        metadata: &Metadata,
        engine: EngineView,
        compacted: i64,
    ) -> Arc<State> {
        let old = self.load();
        let mut hub = self.hub.lock();
        let mut current = self.records.lock();
        current.install_epoch += 1;
        current.records = RecordStore::new(engine);
        self.store(metadata, &current);
        drop(current);
        hub.reset(metadata.revision);
        drop(hub);
        self.pending_bytes.store(0, Ordering::Relaxed);

        self.frozen_bytes.store(0, Ordering::Relaxed);
        self.hashes.lock().clear();
        self.compacted.send_replace(compacted);
        self.notify_applied(metadata);
        self.notify_auth_changed(metadata);
        self.publish_lease_change(LeaseChange::Rescan);
        old
    }

    fn store(&self, metadata: &Metadata, current: &CurrentRecords) {
        self.state.store(Arc::new(State {
            metadata: metadata.clone(),
            records: current.records.clone(),
        }));
    }

    fn notify_applied(&self, metadata: &Metadata) {
        let applied = metadata.applied.map(|position| position.index);
        self.applied
            .send_if_modified(|last| std::mem::replace(last, applied) != applied);
    }

    pub(crate) fn notify_auth_changed(&self, metadata: &Metadata) {
        self.auth_version.send_replace(metadata.auth.version());
    }

    /// Sends a change to all lease feeds.
    pub(crate) fn publish_lease_change(&self, change: LeaseChange) {
        // An error only means that there is no subscriber.
        self.lease_changes.send(change).ok();
    }

    /// Whether no snapshot was installed since `install_epoch`.
    pub(crate) fn is_current(&self, install_epoch: u64) -> bool {
        self.records.lock().install_epoch == install_epoch
    }

    pub(crate) fn add_compaction_hash(&self, hash: KvHash) {
        let mut hashes = self.hashes.lock();
        hashes.push_front(hash);
        hashes.truncate(COMPACTION_HASHES_MAX);
    }

    /// The hashes of the last compactions, newest first.
    pub(crate) fn hashes(&self) -> Vec<KvHash> {
        self.hashes.lock().iter().copied().collect()
    }

    /// Replaces the view of the engine after a defragmentation.
    pub(crate) fn refresh_engine_view(&self) -> Result<(), Fatal> {
        let _flushing = self.flush_lock.lock();
        let (records, install_epoch) = self.records();
        let engine = records.engine.reopened()?;
        drop(records);
        self.replace_engine_view(engine, install_epoch, None);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{OnceLock, Weak};

    use bytes::Bytes;

    use super::*;
    use crate::{
        Entry, Store,
        backend::{Backend, Bucket, Change, Sizes, View, Visit},
    };

    /// An empty engine. When one of its views is dropped, it notes whether the records are locked.
    #[derive(Clone, Default)]
    struct EmptyEngine {
        shared: Arc<OnceLock<Weak<SharedState>>>,
        was_locked: Arc<Mutex<Vec<bool>>>,
    }

    struct EmptyView(EmptyEngine);

    impl Backend for EmptyEngine {
        fn write(&self, _: &[Change]) -> Result<(), Fatal> {
            Ok(())
        }

        fn view(&self) -> Result<Box<dyn View>, Fatal> {
            Ok(Box::new(EmptyView(self.clone())))
        }

        fn sizes(&self) -> Sizes {
            Sizes::default()
        }

        fn defragment(&self) -> Result<(), Fatal> {
            Ok(())
        }
    }

    impl View for EmptyView {
        fn get(&self, _: Bucket, _: &[u8]) -> Result<Option<Bytes>, Fatal> {
            Ok(None)
        }

        fn scan(
            &self,
            _: Bucket,
            _: &[u8],
            _: Option<&[u8]>,
            _: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
        ) -> Result<(), Fatal> {
            Ok(())
        }
    }

    impl Drop for EmptyView {
        fn drop(&mut self) {
            let EmptyEngine { shared, was_locked } = &self.0;
            if let Some(shared) = shared.get().and_then(Weak::upgrade) {
                was_locked.lock().push(shared.records.is_locked());
            }
        }
    }

    fn flush_entry(store: &mut Store, index: u64) {
        let entry = Entry {
            position: Position { term: 1, index },
            membership: None,
            commands: Vec::new(),
        };
        store.apply(entry).unwrap();
        let frozen = store.freeze().unwrap();
        store.flusher().flush(frozen).unwrap();
    }

    #[test]
    fn flushes_drop_replaced_views_without_the_lock() {
        let engine = EmptyEngine::default();
        let mut store = Store::open(Arc::new(engine.clone()), Options::default()).unwrap();
        let reader = store.reader();
        engine.shared.set(Arc::downgrade(&reader.shared)).unwrap();
        flush_entry(&mut store, 0);
        assert_eq!(*engine.was_locked.lock(), [false]);

        let read_in_progress = reader.snapshot();
        flush_entry(&mut store, 1);
        drop(read_in_progress);
        assert_eq!(engine.was_locked.lock().len(), 1, "the read drops no view");
        flush_entry(&mut store, 2);
        assert_eq!(*engine.was_locked.lock(), [false; 3]);
    }
}
