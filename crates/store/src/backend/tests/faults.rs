//! A disk that fails after any number of changes. Only for redb, because sled does not use the
//! simulated disk.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Disk, File, OpenMode, SystemDisk};

use super::{
    fixture::{TestDir, open_at},
    kill,
};
use crate::{
    Fatal,
    backend::{Backend, Dump, Engine, Loader, StagedEngine, directory, open},
};

/// The real disk, which refuses all changes after the first `left` ones, as a full disk does.
#[derive(Clone)]
struct FailingDisk {
    left: Arc<AtomicUsize>,
    /// Whether each sync of a file fails.
    syncs_fail: Arc<AtomicBool>,
}

impl FailingDisk {
    fn after(changes: usize) -> Self {
        Self {
            left: Arc::new(AtomicUsize::new(changes)),
            syncs_fail: Arc::default(),
        }
    }

    fn change(&self) -> io::Result<()> {
        let take = |left: usize| left.checked_sub(1);
        match self
            .left
            .try_update(Ordering::SeqCst, Ordering::SeqCst, take)
        {
            Ok(_) => Ok(()),
            Err(_) => Err(io::ErrorKind::StorageFull.into()),
        }
    }
}

impl Disk for FailingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if matches!(mode, OpenMode::Create | OpenMode::CreateNew) {
            self.change()?;
        }
        let file = SystemDisk.open(path, mode)?;
        let disk = self.clone();
        Ok(Arc::new(FailingFile { file, disk }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change()?;
        SystemDisk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        SystemDisk.list(path)
    }

    fn exists(&self, path: &Path) -> bool {
        SystemDisk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change()?;
        SystemDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.change()?;
        SystemDisk.remove(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change()?;
        SystemDisk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.change()?;
        SystemDisk.sync_dir(path)
    }

    fn real_path(&self, _: &Path) -> Option<PathBuf> {
        None
    }

    fn sync_delay(&self) -> BoxFuture<'static, ()> {
        SystemDisk.sync_delay()
    }
}

struct FailingFile {
    file: Arc<dyn File>,
    disk: FailingDisk,
}

impl File for FailingFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buf, offset)
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.disk.change()?;
        self.file.write_all_at(data, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.change()?;
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.disk.change()?;
        self.file.allocate(len)
    }

    fn sync(&self) -> io::Result<()> {
        if self.disk.syncs_fail.load(Ordering::SeqCst) {
            return Err(io::Error::other("the sync has failed"));
        }
        self.disk.change()
    }

    fn try_lock(&self) -> io::Result<bool> {
        self.file.try_lock()
    }
}

/// Writes batches, defragments, and replaces the engine by a copy, until an access fails. Returns
/// the number of acknowledged batches.
fn run(disk: &Arc<dyn Disk>, dir: &Path) -> (u32, Result<(), Fatal>) {
    let mut acknowledged = 0;
    let mut go = || {
        let mut backend = open(Engine::Redb, disk, dir)?;
        for number in 0..6 {
            backend.write(&kill::batch(number))?;
            acknowledged = number + 1;
            match number {
                1 => backend.defragment()?,
                3 => backend = replace(disk, dir, backend.as_ref())?,
                _ => {}
            }
        }
        Ok(())
    };
    let done = go();
    (acknowledged, done)
}

fn replace(disk: &Arc<dyn Disk>, dir: &Path, old: &dyn Backend) -> Result<Arc<dyn Backend>, Fatal> {
    let staged = StagedEngine::begin(Engine::Redb, disk, dir)?;
    let mut dump = Dump::new(old.view()?.into(), Bytes::new());
    let mut load = Loader::new(Arc::clone(staged.backend()));
    while let Some(frame) = dump.next_frame()? {
        load.push(&frame)
            .map_err(|error| Fatal::Engine(error.to_string()))?;
    }
    staged.replace(old)
}

/// After a failure at any change, all acknowledged batches are there. The batch that was being
/// written may be there too.
#[test]
fn failing_disk_loses_nothing_acknowledged() {
    // A run tests every third access, from a random first one.
    let first = rand::random_range(0..3);
    println!("first {first}");

    for changes in (first..).step_by(3) {
        let dir = tempfile::tempdir().unwrap();
        let failing: Arc<dyn Disk> = Arc::new(FailingDisk::after(changes));
        let (acknowledged, done) = run(&failing, dir.path());
        let backend = open_at(Engine::Redb, dir.path()).unwrap();
        let found = kill::newest_batch(backend.as_ref()).map_or(0, |newest| newest + 1);
        assert!(
            found == acknowledged || found == acknowledged + 1,
            "after {changes} changes: {acknowledged} batches acknowledged, {found} found"
        );

        if done.is_ok() {
            println!("{changes} changes");
            break;
        }
    }
}

#[test]
fn failed_write_is_final() {
    let dir = TestDir::new(Engine::Redb);
    let failing = FailingDisk::after(usize::MAX);
    let disk: Arc<dyn Disk> = Arc::new(failing.clone());
    let backend = open(Engine::Redb, &disk, dir.path()).unwrap();
    backend.write(&kill::batch(0)).unwrap();
    failing.left.store(0, Ordering::SeqCst);
    assert!(matches!(
        backend.write(&kill::batch(1)),
        Err(Fatal::Io { .. })
    ));

    failing.left.store(usize::MAX, Ordering::SeqCst);
    let error = backend.write(&kill::batch(1)).unwrap_err().to_string();
    assert!(error.contains("restart the member"), "{error}");
    drop(backend);
    assert!(kill::newest_batch(dir.open().as_ref()).unwrap() <= 1);
}

/// If the file in use were marked too, the next open would copy it.
#[test]
fn failed_sync_of_a_new_file_does_not_mark_the_file_in_use() {
    let dir = TestDir::new(Engine::Redb);
    let marker = dir.path().join("db.redb.unsynced");
    let failing = FailingDisk::after(usize::MAX);
    let disk: Arc<dyn Disk> = Arc::new(failing.clone());
    let backend = open(Engine::Redb, &disk, dir.path()).unwrap();
    backend.write(&kill::batch(0)).unwrap();
    failing.syncs_fail.store(true, Ordering::SeqCst);
    assert!(backend.defragment().is_err());
    assert!(!marker.exists());

    failing.syncs_fail.store(false, Ordering::SeqCst);
    backend.defragment().unwrap();
    // The new file is in use now.
    failing.syncs_fail.store(true, Ordering::SeqCst);
    assert!(backend.write(&kill::batch(1)).is_err());
    assert!(marker.exists());
}

/// Otherwise a crash could restore the old file after the log has been purged up to the new one.
#[test]
fn rename_fails_if_the_directory_is_not_synced() {
    let dir = tempfile::tempdir().unwrap();
    let (new, target) = (dir.path().join("new"), dir.path().join("target"));
    std::fs::write(&new, "new").unwrap();
    let replaced = directory::rename_durably(&FailingDisk::after(1), &new, &target);
    assert!(target.exists(), "the disk failed before the rename");
    assert!(
        replaced.is_err(),
        "the rename succeeded without a sync of the directory"
    );
}

/// Creates an empty engine as Catena 0.4.0 did.
fn create_format_1(dir: &Path) {
    std::fs::write(dir.join("ENGINE"), "redb 1\n").unwrap();
    let database = redb::Database::create(dir.join("db.redb")).unwrap();
    let transaction = database.begin_write().unwrap();
    for bucket in crate::backend::Bucket::ALL {
        let table = redb::TableDefinition::<&[u8], &[u8]>::new(bucket.name());
        transaction.open_table(table).unwrap();
    }
    let usage = redb::TableDefinition::<&str, (u64, u64)>::new("usage");
    transaction
        .open_table(usage)
        .unwrap()
        .insert("usage", (0, 0))
        .unwrap();
    transaction.commit().unwrap();
}

fn has_format_1(dir: &Path) -> bool {
    let database = redb::Database::open(dir.join("db.redb")).unwrap();
    let records = redb::TableDefinition::<&[u8], &[u8]>::new("key");
    database.begin_write().unwrap().open_table(records).is_ok()
}

#[test]
fn migration_from_format_1_survives_a_failure_at_any_point() {
    for changes in 0.. {
        let dir = TestDir::new(Engine::Redb);
        let marker = || std::fs::read_to_string(dir.path().join("ENGINE")).unwrap();
        create_format_1(dir.path());
        let failing = FailingDisk::after(usize::MAX);
        let disk: Arc<dyn Disk> = Arc::new(failing.clone());
        let backend = open(Engine::Redb, &disk, dir.path()).unwrap();
        backend.write(&kill::batch(0)).unwrap();
        assert_eq!(marker(), "redb 1\n", "0.4.0 can still open the file");

        failing.left.store(changes, Ordering::SeqCst);
        let migrated = backend.defragment();
        drop(backend);
        assert_eq!(
            kill::newest_batch(dir.open().as_ref()),
            Some(0),
            "after {changes} changes"
        );
        assert!(
            has_format_1(dir.path()) || marker() == "redb 2\n",
            "after {changes} changes"
        );
        if migrated.is_ok() {
            assert!(!has_format_1(dir.path()));
            break;
        }
    }
}
