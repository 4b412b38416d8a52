//! Tests of the storage engine on a disk that refuses syncs: acknowledged batches are never lost.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use catena_store::{
    Fatal,
    backend::{self, Backend, Bucket, Change, Engine, Visit},
};

use crate::{
    disk::Crash,
    sim::{Machine, with_seeds},
};

/// Maximum number of batches between two crashes.
const BATCHES_MAX: u64 = 12;

fn open(machine: &Machine) -> Result<Arc<dyn Backend>, Fatal> {
    let dir = Path::new("/member/snap");
    backend::open(Engine::Redb, &machine.boot().disk, dir)
}

fn contents(engine: &dyn Backend) -> BTreeMap<Bytes, Bytes> {
    let mut pairs = BTreeMap::new();
    let view = engine.view().unwrap();
    view.scan(Bucket::Key, b"", None, &mut |key, value| {
        pairs.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        Visit::Continue
    })
    .unwrap();
    pairs
}

/// Checks that the engine contains all acknowledged batches, and possibly the next one, whose
/// outcome is unknown.
fn check_contents(
    engine: &dyn Backend,
    kept: &mut BTreeMap<Bytes, Bytes>,
    unconfirmed: Option<(Bytes, Bytes)>,
) {
    let found = contents(engine);
    if found != *kept {
        kept.extend(unconfirmed);
    }
    assert_eq!(found, *kept);
}

pub(super) fn acknowledged_batches_survive_a_failed_sync() {
    let refused = AtomicUsize::new(0);
    with_seeds(60, async |rng| {
        let machine = Machine::new("m1", &rng);
        let mut kept = BTreeMap::new();
        for round in 0..6_u64 {
            let engine = open(&machine).unwrap();
            check_contents(&*engine, &mut kept, None);
            machine.disk().fail_sync_after(rng.below(BATCHES_MAX));

            let mut unconfirmed = None;
            for number in 0..BATCHES_MAX {
                let key = Bytes::from(format!("key {}", rng.below(40)));
                let value = Bytes::from(vec![number as u8; 1 + rng.below(9000) as usize]);
                let change = Change::Put(Bucket::Key, key.clone(), value.clone());
                if engine.write(&[change]).is_err() {
                    refused.fetch_add(1, Ordering::SeqCst);
                    unconfirmed = Some((key, value));
                    break;
                }
                kept.insert(key, value);
            }

            // The process restarts on the same page cache and continues. Then the power fails.
            machine.crash(Crash::Kill);
            let engine = open(&machine).unwrap();
            check_contents(&*engine, &mut kept, unconfirmed);
            if rng.below(2) == 0 {
                let pair = (Bytes::from("round"), Bytes::from(round.to_string()));
                let change = Change::Put(Bucket::Key, pair.0.clone(), pair.1.clone());
                engine.write(&[change]).unwrap();
                kept.extend([pair]);
            }
            machine.crash(*rng.pick(&[Crash::Power, Crash::Reordered]));
        }
    });
    assert!(
        refused.load(Ordering::SeqCst) > 0,
        "the fault never occurred"
    );
}
