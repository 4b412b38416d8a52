//! Reads, writes, views and sizes.

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::fixture::{Model, RandomBatches, TestDir, delete, open_at, pairs, pairs_between, put};
use crate::backend::{Backend, Bucket, Engine, Visit};

pub(super) fn scans_ascend_within_bounds(engine: Engine) {
    let backend = TestDir::new(engine);
    let backend = backend.open();
    let keys: [&[u8]; 6] = [b"", b"\0", b"a", b"a\0", b"b", b"\xff\xff"];
    for key in keys.iter().rev() {
        backend
            .write(&[
                put(Bucket::Key, *key, *key),
                put(Bucket::Lease, *key, "other"),
            ])
            .unwrap();
    }

    let view = backend.view().unwrap();
    let found = |from: &[u8], to: Option<&[u8]>| -> Vec<Bytes> {
        let pairs = pairs_between(view.as_ref(), Bucket::Key, from, to);
        assert!(pairs.iter().all(|(key, value)| key == value));
        pairs.into_iter().map(|(key, _)| key).collect()
    };
    assert_eq!(found(b"", None), keys);
    assert_eq!(found(b"a", None), keys[2..]);
    assert_eq!(found(b"a", Some(b"b")), keys[2..4]);
    assert_eq!(found(b"aa", Some(b"\xff")), keys[4..5]);
    assert!(found(b"b", Some(b"b")).is_empty());
    assert!(found(b"b", Some(b"a")).is_empty());
    assert!(pairs(view.as_ref(), Bucket::Meta).is_empty());
}

pub(super) fn scan_stops_when_the_visitor_returns_stop(engine: Engine) {
    let dir = TestDir::new(engine);
    let backend = dir.open();
    let batch: Vec<_> = (0..1000u16)
        .map(|n| put(Bucket::Key, n.to_be_bytes(), ""))
        .collect();
    backend.write(&batch).unwrap();

    let view = backend.view().unwrap();
    for stop_after in [1, 2, 255, 256, 257, 999, 1000] {
        let mut count = 0;
        let mut visit = |_: &[u8], _: &[u8]| {
            count += 1;
            if count == stop_after {
                Visit::Stop
            } else {
                Visit::Continue
            }
        };
        view.scan(Bucket::Key, b"", None, &mut visit).unwrap();
        assert_eq!(count, stop_after);
    }
}

pub(super) fn last_change_of_a_key_in_a_batch_wins(engine: Engine) {
    let dir = TestDir::new(engine);
    let backend = dir.open();
    let (a, b) = (|| put(Bucket::Key, "k", "a"), || put(Bucket::Key, "k", "b"));
    let gone = || delete(Bucket::Key, "k");
    for (batch, expected) in [
        (vec![a(), b()], Some("b")),
        (vec![a(), gone()], None),
        (vec![gone(), a()], Some("a")),
        (vec![gone(), a(), gone(), gone(), b()], Some("b")),
        (vec![gone(), gone()], None),
        (vec![], None),
    ] {
        backend.write(&batch).unwrap();
        let found = backend.view().unwrap().get(Bucket::Key, b"k").unwrap();
        assert_eq!(found.as_deref(), expected.map(str::as_bytes));
    }
}

pub(super) fn views_do_not_change(engine: Engine) {
    let dir = TestDir::new(engine);
    let backend = dir.open();
    let mut batches = RandomBatches::new(rand::random());
    let mut model = Model::default();
    let mut views = std::collections::VecDeque::new();
    for round in 0..60 {
        let batch = batches.next(40);
        backend.write(&batch).unwrap();
        model.apply(&batch);
        views.push_back((model.clone(), backend.view().unwrap()));
        // Some views live long, most do not, and the oldest is not always dropped first.
        if round % 3 > 0 {
            let (model, view) = views.remove(views.len() / 2).unwrap();
            model.assert_is(view.as_ref());
        }
    }
    assert!(views.len() > 10);

    for (model, view) in &views {
        model.assert_is(view.as_ref());
    }
}

pub(super) fn views_are_consistent_beside_a_writer(engine: Engine) {
    let dir = TestDir::new(engine);
    let backend = dir.open();
    let count = 600u32;
    let write = |round: u32| {
        let value = round.to_be_bytes();
        let batch: Vec<_> = (0..count)
            .map(|n| put(Bucket::Key, n.to_be_bytes(), value))
            .collect();
        backend.write(&batch).unwrap();
    };
    write(0);

    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (1..40).for_each(write));
        let mut newest = 0;
        let mut seen = 0;
        while !writer.is_finished() || seen == 0 {
            let view = backend.view().unwrap();
            let first = view.get(Bucket::Key, &0u32.to_be_bytes()).unwrap().unwrap();
            let found = pairs(view.as_ref(), Bucket::Key);
            assert_eq!(found.len(), count as usize);
            assert!(found.iter().all(|(_, value)| *value == first));
            let round = u32::from_be_bytes(first[..].try_into().unwrap());
            assert!(round >= newest, "a later view shows an older state");
            newest = round;
            seen += 1;
        }
    });
}

pub(super) fn view_outlives_many_writes_and_deletes(engine: Engine) {
    let dir = TestDir::new(engine);
    let backend = dir.open();
    let all: Vec<_> = (0..2000u32)
        .map(|n| put(Bucket::Key, n.to_be_bytes(), vec![1; 200]))
        .collect();
    backend.write(&all).unwrap();
    let view = backend.view().unwrap();

    for chunk in all.chunks(500) {
        let gone: Vec<_> = chunk
            .iter()
            .map(|change| delete(Bucket::Key, change.key().1.to_vec()))
            .collect();
        backend.write(&gone).unwrap();
    }

    backend
        .write(&[put(Bucket::Key, [0, 0, 1], "new")])
        .unwrap();
    assert_eq!(pairs(view.as_ref(), Bucket::Key).len(), 2000);
    assert_eq!(
        pairs(backend.view().unwrap().as_ref(), Bucket::Key).len(),
        1
    );
    assert!(view.get(Bucket::Key, &[0, 0, 1]).unwrap().is_none());
}

pub(super) fn large_values_are_read_back(engine: Engine) {
    let dir = TestDir::new(engine);
    let mut random = StdRng::seed_from_u64(7);
    let values: Vec<Vec<u8>> = [0, 1, 4_000, 70_000, 600_000, 3_000_000]
        .map(|len| (0..len).map(|_| random.random()).collect())
        .to_vec();

    let backend = dir.open();
    for (n, value) in values.iter().enumerate() {
        backend
            .write(&[put(Bucket::Key, [n as u8], value.clone())])
            .unwrap();
    }

    let check = |backend: &dyn Backend| {
        let view = backend.view().unwrap();
        for (n, value) in values.iter().enumerate() {
            assert_eq!(view.get(Bucket::Key, &[n as u8]).unwrap().unwrap(), value);
        }
    };
    check(backend.as_ref());
    if engine != Engine::Memory {
        drop(backend);
        check(dir.open().as_ref());
    }
}

pub(super) fn contents_survive_reopening(engine: Engine) {
    let dir = TestDir::new(engine);
    let mut batches = RandomBatches::new(rand::random());
    let mut model = Model::default();
    for _ in 0..4 {
        let backend = dir.open();
        model.assert_is(backend.view().unwrap().as_ref());
        for _ in 0..10 {
            let batch = batches.next(60);
            backend.write(&batch).unwrap();
            model.apply(&batch);
        }
    }
}

pub(super) fn second_opening_is_refused(engine: Engine) {
    let dir = TestDir::new(engine);
    let backend = dir.open();
    let error = open_at(engine, dir.path()).err().unwrap().to_string();
    assert!(error.contains("in use by another process"), "{error}");
    drop(backend);
    dir.open();
}

pub(super) fn sizes_follow_the_contents(engine: Engine) {
    let dir = TestDir::new(engine);
    let backend = dir.open();
    let empty = backend.sizes();
    let batch: Vec<_> = (0..3000u32)
        .map(|n| put(Bucket::Key, n.to_be_bytes(), vec![1; 1000]))
        .collect();
    for chunk in batch.chunks(100) {
        backend.write(chunk).unwrap();
    }

    let full = backend.sizes();
    assert!(full.in_use > empty.in_use + 3_000_000, "{full:?}");
    assert!(full.in_use < empty.in_use + 3_400_000, "{full:?}");
    assert!(full.physical >= full.in_use, "{full:?}");
    backend.write(&batch[..1500]).unwrap();
    assert_eq!(backend.sizes().in_use, full.in_use);

    if engine != Engine::Memory {
        drop(backend);
        let again = dir.open();
        assert_eq!(again.sizes().in_use, full.in_use);
        assert!(
            again.sizes().physical < 3 * full.physical,
            "{:?}",
            again.sizes()
        );
        return assert_empty_after_deletes(again.as_ref());
    }
    assert_empty_after_deletes(backend.as_ref());
}

fn assert_empty_after_deletes(backend: &dyn Backend) {
    let stored = pairs(backend.view().unwrap().as_ref(), Bucket::Key);
    let gone: Vec<_> = stored
        .into_iter()
        .map(|(key, _)| delete(Bucket::Key, key))
        .collect();
    backend.write(&gone).unwrap();
    assert!(backend.sizes().in_use < 1_000, "{:?}", backend.sizes());
}
