//! A snapshot does not change while entries are applied.

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_store::{
    Command, Entry, Options, Position, Reader, Request, Store,
    backend::{Bucket, View, Visit},
};

use crate::memory_engine::MemoryEngine;

fn put(store: &mut Store, index: u64) {
    let put = pb::PutRequest {
        key: Bytes::from(format!("key {index}")),
        ..pb::PutRequest::default()
    };
    let entry = Entry {
        position: Position { term: 1, index },
        membership: None,
        commands: vec![Command::new(Request::Put(put))],
    };
    store.apply(entry).unwrap();
}

fn records(view: &dyn View) -> usize {
    let mut count = 0;
    let mut visit = |_: &[u8], _: &[u8]| {
        count += 1;
        Visit::Continue
    };
    view.scan(Bucket::Key, b"", None, &mut visit).unwrap();
    count
}

#[test]
fn snapshot_excludes_later_changes() {
    let backend = std::sync::Arc::new(MemoryEngine::default());
    let mut store = Store::open(backend, Options::default()).unwrap();
    let reader: Reader = store.reader();
    for index in 0..3 {
        put(&mut store, index);
    }
    let snapshot = reader.snapshot();
    put(&mut store, 3);
    assert_eq!(snapshot.position().map(|position| position.index), Some(2));
    assert_eq!(records(&snapshot), 3);
    assert_eq!(records(&reader.snapshot()), 4);
}
