//! Tests of log and state machine, and the storage that they share.

mod conformance;
mod durability;

use std::{path::Path, sync::Arc, time::Duration};

use catena_runtime::Runtime;
use catena_store::{
    Store,
    backend::{self, Backend, Engine},
};
use catena_wal::Wal;
use tokio::sync::mpsc;

use super::{EngineRequest, EntryApplier, EntryApplierParts};
use crate::{
    history::HistoryGuard,
    log_retention::{LogBounds, LogMeter},
    node::{NoopObserver, StopSignal},
    transport::AddressBook,
};

/// Log and state machine of a member.
pub(crate) struct TestStorage {
    pub(crate) wal: Wal,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) applier: Arc<EntryApplier>,
    /// The queue of the flush task, which the test starts.
    pub(crate) engine_requests: mpsc::Receiver<EngineRequest>,
}

/// Creates log and state machine in an empty directory.
pub(crate) fn open_storage(runtime: &Runtime, dir: &Path, engine: Engine) -> TestStorage {
    let options = catena_wal::Options {
        segment_bytes: 1 << 20,
        ..Default::default()
    };
    let (wal, _) = Wal::open(runtime, &dir.join("wal"), options).unwrap();

    let snap_dir = dir.join("snap");
    let backend = backend::open(engine, &runtime.disk, &snap_dir).unwrap();
    let bounds = LogBounds {
        proposals_max: u64::MAX,
        bytes_max: u64::MAX,
        proposals_keep: u64::MAX,
    };

    let (applier, engine_requests) = EntryApplier::new(EntryApplierParts {
        runtime: runtime.clone(),
        wal: wal.clone(),
        store: Store::open(backend.clone(), Default::default()).unwrap(),
        stop: StopSignal::new(),
        history: HistoryGuard::lenient(dir),
        member_id: 0,
        addresses: AddressBook::default(),
        meter: LogMeter::new(bounds, 0..0),
        engine,
        backend: backend.clone(),
        snap_dir,
        compaction_pause: Duration::ZERO,
        observer: Arc::new(NoopObserver),
    })
    .unwrap();

    TestStorage {
        wal,
        backend,
        applier,
        engine_requests,
    }
}
