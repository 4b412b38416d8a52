//! An open sled database.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::Disk;
use parking_lot::{Mutex, RwLock};

use super::{
    files::{CURRENT, FileSet, SyncedFiles, current_file_set},
    preimages::{MEMORY_BYTES_MAX, Preimage, Preimages},
    usage::{self, BatchCounter, Usage, pair_bytes},
    view::SledView,
};
use crate::{
    backend::{Bucket, Change, Sizes, View, defrag::FileEngine, directory},
    error::Fatal,
};

/// Size of sled's page cache. sled uses more memory than this, because it does not count what its
/// garbage collection still holds.
const CACHE_BYTES: u64 = 64 << 20;

/// Number of attempts to lock sled's files, and the time between them.
const LOCK_ATTEMPTS_MAX: u32 = 50;
const LOCK_WAIT: Duration = Duration::from_millis(10);

/// Name of the directory with sled's files.
const DIR: &str = "sled";

/// The tree with all pairs, and the tree for preimages that do not fit into memory.
const DATA: &str = "data";
const SPILLED: &str = "preimages";

/// A key with the byte of its bucket in front.
pub(super) type PrefixedKey = Bytes;

/// An open sled database.
pub(crate) struct Sled {
    pub(super) data: sled::Tree,
    pub(super) preimages: RwLock<Preimages>,
    files: Mutex<SyncedFiles>,
    usage: Mutex<Usage>,
    batch_counter: BatchCounter,
    physical: AtomicU64,
    database: sled::Db,
    /// The last field: it removes the files, if they were replaced, after sled has closed them.
    file_set: FileSet,
}

/// A batch that is ready to be written.
struct PreparedBatch {
    /// The present value of each changed key.
    preimages: Vec<(PrefixedKey, Preimage)>,
    batch: sled::Batch,
    /// The usage after the batch is written.
    usage: Usage,
}

impl Sled {
    /// Opens the set of files in use, or creates the first one.
    pub(crate) fn open(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Self, Fatal> {
        let root = dir.join(DIR);
        let current = root.join(CURRENT);
        if !disk.exists(&current) {
            disk.create_dir_all(&root)
                .map_err(|error| directory::io_error(&root, error))?;
            directory::sync_parent_dir(disk.as_ref(), &root)?;
            let is_leftover = |name: &str| name.parse::<u64>().is_ok();
            directory::remove_leftovers(disk.as_ref(), &root, is_leftover, |path| {
                disk.remove_dir_all(path)
            })?;
            let new = Self::open_file_set(disk, &root, 0)?;
            new.promote()?;
            return Ok(new);
        }

        let file_set = current_file_set(disk.as_ref(), &root)?;
        // Lock first, then remove leftovers: they may belong to another process that is still
        // running.
        let open = Self::open_file_set(disk, &root, file_set)?;
        let is_leftover = |name: &str| name.parse().is_ok_and(|number: u64| number != file_set);
        directory::remove_leftovers(disk.as_ref(), &root, is_leftover, |path| {
            disk.remove_dir_all(path)
        })?;
        Ok(open)
    }

    /// Creates an empty set of files in `dir` that no open finds until it is promoted.
    pub(crate) fn create(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Self, Fatal> {
        let root = dir.join(DIR);
        disk.create_dir_all(&root)
            .map_err(|error| directory::io_error(&root, error))?;
        let names = disk
            .list(&root)
            .map_err(|error| directory::io_error(&root, error))?;
        let numbers = names.iter().filter_map(|name| name.parse::<u64>().ok());
        let mut number = numbers.max().map_or(0, |newest| newest + 1);
        // Another set may be created at the same time.
        while !BatchCounter::create(disk.as_ref(), &root.join(number.to_string()))? {
            number += 1;
        }
        Self::open_file_set(disk, &root, number)
    }

    fn open_file_set(disk: &Arc<dyn Disk>, root: &Path, file_set: u64) -> Result<Self, Fatal> {
        let dir = root.join(file_set.to_string());
        let Some(real) = disk.real_path(&dir) else {
            return Err(Fatal::Engine("sled runs only on a real disk".to_owned()));
        };

        disk.create_dir_all(&dir)
            .map_err(|error| directory::io_error(&dir, error))?;
        let database = open_files(&real).map_err(|error| open_error(&dir, error))?;
        let data = database.open_tree(DATA).map_err(fatal)?;
        let batch_counter = BatchCounter::open(disk.as_ref(), &dir)?;
        let usage = usage::verify(&data, &batch_counter, &dir)?;

        database.drop_tree(SPILLED).map_err(fatal)?;
        let spilled = database.open_tree(SPILLED).map_err(fatal)?;
        let open = Self {
            data,
            preimages: RwLock::new(Preimages::new(spilled, MEMORY_BYTES_MAX)),
            files: Mutex::new(SyncedFiles::open(disk, dir)?),
            usage: Mutex::new(usage),
            batch_counter,
            physical: AtomicU64::new(0),
            database,
            file_set: FileSet {
                disk: Arc::clone(disk),
                root: root.to_owned(),
                number: file_set,
            },
        };

        open.flush()?;
        Ok(open)
    }

    /// Makes everything written durable. sled's own flush is not sufficient.
    fn flush(&self) -> Result<(), Fatal> {
        self.database.flush().map_err(fatal)?;
        self.files.lock().sync(self.file_set.disk.as_ref())?;
        self.physical.store(
            self.database.size_on_disk().map_err(fatal)?,
            Ordering::Relaxed,
        );
        Ok(())
    }

    /// Prepares a batch and reads the present values of its keys.
    fn prepare(&self, changes: &[Change]) -> Result<PreparedBatch, Fatal> {
        let mut seen: BTreeMap<PrefixedKey, (Preimage, u64)> = BTreeMap::new();
        let mut batch = sled::Batch::default();
        let mut usage = *self.usage.lock();
        usage.batches += 1;

        for change in changes {
            let (bucket, key) = change.key();
            let key = prefixed_key(bucket, key);
            let taken = match change {
                Change::Put(_, key_in_bucket, value) => {
                    batch.insert(&key[..], &value[..]);
                    pair_bytes(key_in_bucket, value)
                }
                Change::Delete(..) => {
                    batch.remove(&key[..]);
                    0
                }
            };

            let stored = match seen.entry(key) {
                Entry::Occupied(entry) => &mut entry.into_mut().1,
                Entry::Vacant(entry) => {
                    let preimage = self.data.get(entry.key()).map_err(fatal)?;
                    let preimage = preimage.map(|value| Bytes::copy_from_slice(&value));
                    let freed = preimage
                        .as_ref()
                        .map_or(0, |preimage| pair_bytes(&entry.key()[1..], preimage));
                    &mut entry.insert((preimage, freed)).1
                }
            };
            usage.bytes = usage.bytes + taken - std::mem::replace(stored, taken);
        }
        batch.insert(&usage::USAGE_KEY, &usage.encode());

        let preimages = seen
            .into_iter()
            .map(|(key, (preimage, _))| (key, preimage))
            .collect();
        Ok(PreparedBatch {
            preimages,
            batch,
            usage,
        })
    }
}

impl FileEngine for Sled {
    fn write(&self, changes: &[Change]) -> Result<(), Fatal> {
        let PreparedBatch {
            preimages,
            batch,
            usage,
        } = self.prepare(changes)?;
        self.preimages.write().record(preimages)?;
        self.data.apply_batch(batch).map_err(fatal)?;
        self.flush()?;
        self.batch_counter.record(usage)?;
        *self.usage.lock() = usage;
        self.preimages.write().publish()
    }

    fn view(self: &Arc<Self>) -> Result<Box<dyn View>, Fatal> {
        Ok(Box::new(SledView::new(Arc::clone(self))))
    }

    fn sizes(&self) -> Sizes {
        let physical = self.physical.load(Ordering::Relaxed);
        Sizes {
            physical,
            in_use: self.usage.lock().bytes.min(physical),
        }
    }

    fn create_sibling(&self) -> Result<Self, Fatal> {
        let FileSet { disk, root, .. } = &self.file_set;
        Self::create(disk, root.parent().unwrap_or(root))
    }

    fn promote(&self) -> Result<(), Fatal> {
        let FileSet { disk, root, number } = &self.file_set;
        let current = root.join(CURRENT);
        directory::sync_parent_dir(disk.as_ref(), &current)?;
        directory::write_text(disk.as_ref(), &current, &format!("{number}\n"))
    }
}

pub(super) fn prefixed_key(bucket: Bucket, key: &[u8]) -> PrefixedKey {
    let mut out = Vec::with_capacity(key.len() + 1);
    out.push(bucket.tag());
    out.extend_from_slice(key);
    out.into()
}

/// Opens sled's files. sled releases its lock a moment after a database is closed, so a locked file
/// is tried again.
fn open_files(dir: &Path) -> Result<sled::Db, sled::Error> {
    let config = sled::Config::new()
        .path(dir)
        .cache_capacity(CACHE_BYTES)
        .flush_every_ms(None);
    for _ in 0..LOCK_ATTEMPTS_MAX {
        match config.open() {
            Err(error) if is_locked(&error) => std::thread::sleep(LOCK_WAIT),
            opened => return opened,
        }
    }
    config.open()
}

fn is_locked(error: &sled::Error) -> bool {
    matches!(error, sled::Error::Io(error) if error.to_string().contains("acquire lock"))
}

/// Converts an error at opening, by what the operator can do about it.
pub(super) fn open_error(dir: &Path, error: sled::Error) -> Fatal {
    match error {
        error if is_locked(&error) => Fatal::Locked {
            path: dir.to_owned(),
        },
        sled::Error::Io(error) => directory::io_error(dir, error),
        error => damaged(dir, &error.to_string()),
    }
}

pub(super) fn damaged(dir: &Path, what: &str) -> Fatal {
    Fatal::Damaged {
        path: dir.to_owned(),
        what: what.to_owned(),
    }
}

pub(super) fn fatal(error: sled::Error) -> Fatal {
    Fatal::Engine(format!("sled: {error}"))
}
