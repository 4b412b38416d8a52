//! Engines in temporary directories, a model of an engine, and random batches.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{Disk, SystemDisk};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::TempDir;

use crate::{
    Fatal,
    backend::{self, Backend, Bucket, Change, Engine, StagedEngine, View, Visit},
};

/// An engine in a temporary directory.
pub(super) struct TestDir {
    engine: Engine,
    dir: TempDir,
}

impl TestDir {
    pub(super) fn new(engine: Engine) -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { engine, dir }
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }

    pub(super) fn open(&self) -> Arc<dyn Backend> {
        // Between fork and exec, a process that another test starts holds the locks of this
        // process.
        let mut attempts = 0..1000;
        loop {
            match open_at(self.engine, self.path()) {
                Err(Fatal::Locked { .. }) if attempts.next().is_some() => {
                    std::thread::sleep(Duration::from_millis(10));
                }
                opened => return opened.unwrap(),
            }
        }
    }

    pub(super) fn stage(&self) -> StagedEngine {
        StagedEngine::begin(self.engine, &disk(), self.path()).unwrap()
    }
}

pub(super) fn disk() -> Arc<dyn Disk> {
    Arc::new(SystemDisk)
}

pub(super) fn open_at(engine: Engine, dir: &Path) -> Result<Arc<dyn Backend>, Fatal> {
    backend::open(engine, &disk(), dir)
}

pub(super) fn put(bucket: Bucket, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Change {
    Change::Put(bucket, Bytes::from(key.into()), Bytes::from(value.into()))
}

pub(super) fn delete(bucket: Bucket, key: impl Into<Vec<u8>>) -> Change {
    Change::Delete(bucket, Bytes::from(key.into()))
}

pub(super) type Pairs = Vec<(Bytes, Bytes)>;

/// All pairs of a bucket.
pub(super) fn pairs(view: &dyn View, bucket: Bucket) -> Pairs {
    pairs_between(view, bucket, b"", None)
}

pub(super) fn pairs_between(
    view: &dyn View,
    bucket: Bucket,
    from: &[u8],
    to: Option<&[u8]>,
) -> Pairs {
    let mut found = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        found.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        Visit::Continue
    };
    view.scan(bucket, from, to, &mut visit).unwrap();
    found
}

/// A model of an engine. A clone is a model of a view.
#[derive(Clone, Default, Debug, PartialEq)]
pub(super) struct Model(pub(super) BTreeMap<(Bucket, Bytes), Bytes>);

impl Model {
    pub(super) fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            match change.clone() {
                Change::Put(bucket, key, value) => self.0.insert((bucket, key), value),
                Change::Delete(bucket, key) => self.0.remove(&(bucket, key)),
            };
        }
    }

    pub(super) fn of(view: &dyn View) -> Self {
        let mut model = Self::default();
        for bucket in Bucket::ALL {
            for (key, value) in pairs(view, bucket) {
                model.0.insert((bucket, key), value);
            }
        }
        model
    }

    pub(super) fn assert_is(&self, view: &dyn View) {
        assert!(Self::of(view) == *self, "contents differ");
        for ((bucket, key), value) in self.0.iter().step_by(7) {
            assert_eq!(view.get(*bucket, key).unwrap().as_ref(), Some(value));
        }
    }
}

/// Random batches from a seed. There are few keys, so that batches often change the same ones.
pub(super) struct RandomBatches {
    random: StdRng,
}

impl RandomBatches {
    pub(super) fn new(seed: u64) -> Self {
        println!("seed {seed}");
        Self {
            random: StdRng::seed_from_u64(seed),
        }
    }

    pub(super) fn next(&mut self, changes_max: usize) -> Vec<Change> {
        let count = self.random.random_range(1..=changes_max);
        (0..count).map(|_| self.change()).collect()
    }

    pub(super) fn change(&mut self) -> Change {
        let random = &mut self.random;
        let bucket =
            [Bucket::Key, Bucket::Key, Bucket::Lease, Bucket::Meta][random.random_range(0..4)];

        // Keys with zero bytes and keys that are prefixes of others, for which ordering is
        // error-prone.
        let key: Vec<u8> = (0..random.random_range(1..=3))
            .map(|_| random.random_range(0..9))
            .collect();
        match random.random_range(0..3) {
            0 => delete(bucket, key),
            _ => {
                let len = if random.random_ratio(1, 50) {
                    9_000
                } else {
                    random.random_range(0..40)
                };
                put(bucket, key, vec![random.random(); len])
            }
        }
    }
}
