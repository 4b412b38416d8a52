//! Records in the blocks of redb: their contents, and the space that they take.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::fixture::{Model, TestDir, delete, pairs_between, put};
use crate::{
    backend::{Backend, Bucket, Change, Engine},
    mvcc::Revision,
};

fn record_key(number: usize) -> Vec<u8> {
    Revision::first(number as i64).key(false).to_vec()
}

fn random_change(random: &mut StdRng, noise: &[u8]) -> Change {
    let key = record_key(random.random_range(0..120));
    if random.random_ratio(2, 5) {
        return delete(Bucket::Key, key);
    }

    let lengths = [
        0..2,
        0..300,
        0..300,
        0..5000,
        4000..4100,
        0..40_000,
        0..600_000,
    ];

    let lengths = lengths.choose(random).unwrap().clone();
    let start = random.random_range(0..1000);
    put(
        Bucket::Key,
        key,
        &noise[start..][..random.random_range(lengths)],
    )
}

#[test]
fn records_of_all_sizes_equal_their_model() {
    let seed = rand::random();
    println!("seed {seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut noise = vec![0; 601_000];
    random.fill(&mut noise[..]);
    let dir = TestDir::new(Engine::Redb);
    let (backend, mut model) = (dir.open(), Model::default());
    let empty = backend.sizes().in_use;
    for _ in 0..150 {
        let count = *[1, 3, 30].choose(&mut random).unwrap();
        let batch: Vec<_> = (0..count)
            .map(|_| random_change(&mut random, &noise))
            .collect();
        backend.write(&batch).unwrap();
        model.apply(&batch);
        let view = backend.view().unwrap();
        model.assert_is(view.as_ref());

        let first = random.random_range(0..120);
        let (from, to) = (record_key(first), record_key(first + 5));
        let found = pairs_between(view.as_ref(), Bucket::Key, &from, Some(&to));
        let expected = model
            .0
            .range((Bucket::Key, from.into())..(Bucket::Key, to.into()));
        assert!(
            found
                .iter()
                .map(|(_, value)| value)
                .eq(expected.map(|(_, value)| value))
        );
    }
    let all: Vec<_> = (0..120)
        .map(|number| delete(Bucket::Key, record_key(number)))
        .collect();
    backend.write(&all).unwrap();
    assert_eq!(backend.sizes().in_use, empty);
}

fn append(backend: &dyn Backend, numbers: std::ops::Range<usize>, value_bytes: usize) {
    let record = |number| put(Bucket::Key, record_key(number), vec![7; value_bytes]);
    backend
        .write(&numbers.map(record).collect::<Vec<_>>())
        .unwrap();
}

/// This also fails if a new version of redb needs more bytes of a page for itself.
#[test]
fn records_of_any_size_fill_their_pages() {
    for value_bytes in [300, 2100, 4100, 8200, 17_000, 70_000, 1_050_000] {
        let dir = TestDir::new(Engine::Redb);
        let backend = dir.open();
        let per_batch = (1 << 20) / value_bytes + 1;
        for batch in 0..12 {
            append(
                &*backend,
                batch * per_batch..(batch + 1) * per_batch,
                value_bytes,
            );
        }

        let sizes = backend.sizes();
        assert!(
            sizes.physical < sizes.in_use / 100 * 106,
            "{value_bytes}: {sizes:?}"
        );
    }
}

#[test]
fn space_between_surviving_records_is_used_again() {
    let dir = TestDir::new(Engine::Redb);
    let backend = dir.open();
    for round in 0..20 {
        let numbers = round * 200..(round + 1) * 200;
        append(&*backend, numbers.clone(), 5000);
        let dropped = numbers.filter(|number| number % 5 > 0);
        let dropped = dropped.map(|number| delete(Bucket::Key, record_key(number)));
        backend.write(&dropped.collect::<Vec<_>>()).unwrap();
    }
    let sizes = backend.sizes();
    assert!(sizes.physical < sizes.in_use * 2, "{sizes:?}");
}
