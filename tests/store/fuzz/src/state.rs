//! Stores and engines in memory.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use bytes::Bytes;
use catena_runtime::Disk;
use catena_store::{
    Options, Store,
    backend::{self, Backend, Bucket, Engine, View, Visit},
};

use crate::{check_error, disk::MemoryDisk};

/// All pairs of an engine.
pub(crate) type Pairs = BTreeMap<(Bucket, Bytes), Bytes>;

/// An empty engine.
pub(crate) fn engine() -> Arc<dyn Backend> {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::default());
    let opened = backend::open(Engine::Memory, &disk, Path::new("engine"));
    opened.expect("writing to memory succeeds")
}

/// Returns all pairs of an engine.
pub(crate) fn pairs(view: &dyn View) -> Pairs {
    let mut pairs = Pairs::new();
    for bucket in Bucket::ALL {
        let scanned = view.scan(bucket, &[], None, &mut |key, value| {
            let pair = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            pairs.insert((bucket, pair.0), pair.1);
            Visit::Continue
        });
        scanned.expect("reading from memory succeeds");
    }
    pairs
}

/// Opens a store with untrusted data and calculates its hashes.
pub(crate) fn check_store(engine: Arc<dyn Backend>) {
    match Store::open(engine, Options::default()) {
        Ok(store) => {
            let reader = store.reader();
            if let Err(error) = reader.hash_kv(0) {
                check_error(error);
            }
            if let Err(error) = reader.hash() {
                check_error(error);
            }
        }
        Err(error) => check_error(error),
    }
}
