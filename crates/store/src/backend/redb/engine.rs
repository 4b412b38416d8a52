//! An open redb database.

use std::{
    io::ErrorKind,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use ::redb::{
    Database, Durability, ReadableDatabase, Table, TableDefinition, TableError, WriteTransaction,
};
use catena_runtime::{Disk, File, OpenMode};
use parking_lot::Mutex;

use super::{blocks, failed_sync, storage::Storage, usage::Usage, view::RedbView};
use crate::{
    backend::{Bucket, Change, Engine, Sizes, View, defrag::FileEngine, directory},
    error::Fatal,
};

/// Size of redb's page cache. It mainly serves the pages of the batch that is being written: the
/// key index answers most requests without the engine, frequently read records have their own
/// cache, and the system has a page cache too. If a batch takes more than half of it, redb writes the
/// excess pages twice, before and after it computes their checksums.
const CACHE_BYTES: usize = 8 << 20;

/// Name of redb's file.
pub(crate) const FILE: &str = "db.redb";

/// Unit in which the system counts the space of a file.
const SECTOR_BYTES: u64 = 512;

/// An open redb file.
pub(crate) struct Redb {
    disk: Arc<dyn Disk>,
    /// The current path of the file.
    path: Mutex<PathBuf>,
    /// False in a file of format 1.
    has_blocks: bool,
    usage: Mutex<Usage>,
    physical: AtomicU64,
    storage: Storage,
    database: Database,
}

impl Redb {
    /// Opens the file in `dir`, or creates it.
    pub(crate) fn open(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Self, Fatal> {
        let path = dir.join(FILE);
        if !disk.exists(&path) {
            remove_leftovers(disk, dir)?;
            // The file is created under another name first, so a crash leaves no incomplete file.
            let new = Self::create(disk, dir)?;
            new.promote()?;
            return Ok(new);
        }

        // Lock first, then remove leftovers: they may belong to another process that is still
        // running.
        let file = disk.open(&path, OpenMode::Write);
        let file = file.map_err(|error| directory::io_error(&path, error))?;
        let file = failed_sync::rewrite_if_unsynced(disk, &path, file)?;
        let open = Self::open_file(disk, path, file, true)?;
        remove_leftovers(disk, dir)?;
        Ok(open)
    }

    /// Creates a file in `dir` that no open finds until it is promoted.
    pub(crate) fn create(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Self, Fatal> {
        let (file, path) = create_new(disk, dir)?;
        Self::open_file(disk, path, file, false)
    }

    fn open_file(
        disk: &Arc<dyn Disk>,
        path: PathBuf,
        file: Arc<dyn File>,
        is_promoted: bool,
    ) -> Result<Self, Fatal> {
        let is_ours = file
            .try_lock()
            .map_err(|error| directory::io_error(&path, error))?;
        if !is_ours {
            return Err(locked(&path));
        }

        let len = file
            .len()
            .map_err(|error| directory::io_error(&path, error))?;

        let dir = path.parent().unwrap_or(&path).to_owned();
        let storage = Storage::new(file, Arc::clone(disk), dir, is_promoted);
        let database = open_database(&storage, len > 0).map_err(|error| fatal(&path, error))?;
        let (usage, has_blocks) = init_tables(&database).map_err(|error| fatal(&path, error))?;
        let open = Self {
            disk: Arc::clone(disk),
            path: Mutex::new(path),
            has_blocks,
            usage: Mutex::new(usage),
            physical: AtomicU64::new(0),
            storage,
            database,
        };

        open.update_physical_size()?;
        Ok(open)
    }

    /// Updates the space that the file uses on disk. redb doubles its file when it grows, so most
    /// of its length may be a hole. On a simulated disk the length of the file is used.
    fn update_physical_size(&self) -> Result<(), Fatal> {
        let path = self.path.lock();
        let allocated = match self.disk.real_path(&path) {
            Some(path) => std::fs::metadata(path).map(|file| file.blocks() * SECTOR_BYTES),
            None => self.storage.file.len(),
        };
        let allocated = allocated.map_err(|error| directory::io_error(&path, error))?;
        self.physical.store(allocated, Ordering::Relaxed);
        Ok(())
    }

    fn path(&self) -> PathBuf {
        self.path.lock().clone()
    }

    pub(super) fn fatal(&self, error: impl Into<::redb::Error>) -> Fatal {
        fatal(&self.path.lock(), error)
    }

    /// Whether the pairs of a bucket are in [`blocks`].
    pub(super) fn is_in_blocks(&self, bucket: Bucket) -> bool {
        self.has_blocks && bucket == Bucket::Key
    }

    fn commit(&self, changes: &[Change]) -> Result<Usage, ::redb::Error> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_durability(Durability::Immediate)?;

        let mut usage = *self.usage.lock();
        {
            let mut tables = Tables::new(&transaction);
            let mut records = Vec::new();
            for change in changes {
                match self.is_in_blocks(change.key().0) {
                    true => records.push(change),
                    false => tables.apply(change, &mut usage)?,
                }
            }
            if !records.is_empty() {
                blocks::write(transaction.open_table(blocks::TABLE)?, records, &mut usage)?;
            }
        }

        usage.write(&transaction)?;
        transaction.commit()?;
        Ok(usage)
    }
}

impl FileEngine for Redb {
    fn write(&self, changes: &[Change]) -> Result<(), Fatal> {
        let usage = self.commit(changes).map_err(|error| self.fatal(error))?;
        *self.usage.lock() = usage;
        self.update_physical_size()
    }

    fn view(self: &Arc<Self>) -> Result<Box<dyn View>, Fatal> {
        let transaction = self
            .database
            .begin_read()
            .map_err(|error| self.fatal(error))?;
        Ok(Box::new(RedbView::new(Arc::clone(self), transaction)))
    }

    fn sizes(&self) -> Sizes {
        let usage = *self.usage.lock();
        let physical = self.physical.load(Ordering::Relaxed);
        Sizes {
            physical,
            in_use: physical.min(usage.file_bytes()),
        }
    }

    fn create_sibling(&self) -> Result<Self, Fatal> {
        let path = self.path();
        Self::create(&self.disk, path.parent().unwrap_or(&path))
    }

    fn wait_until_durable(&self) -> Result<(), Fatal> {
        let synced = self.storage.wait_for_sync();
        synced.map_err(|error| directory::io_error(&self.path(), error))
    }

    fn promote(&self) -> Result<(), Fatal> {
        self.wait_until_durable()?;
        let mut path = self.path.lock();
        let dir = path.parent().unwrap_or(&path);
        directory::mark_newest_format(Engine::Redb, self.disk.as_ref(), dir)?;
        let target = path.with_file_name(FILE);
        // The file may have its new name even if the next call fails.
        self.storage.is_promoted.store(true, Ordering::Relaxed);
        directory::rename_durably(self.disk.as_ref(), &path, &target)?;
        *path = target;
        Ok(())
    }
}

impl Drop for Redb {
    fn drop(&mut self) {
        if !self.storage.is_promoted.load(Ordering::Relaxed) {
            // If this fails, the next open removes the file.
            let _left_for_next_open = self.disk.remove(&self.path());
        }
    }
}

/// The tables that a batch changes. Each is opened once.
struct Tables<'a> {
    transaction: &'a WriteTransaction,
    open: [Option<Table<'a, &'static [u8], &'static [u8]>>; Bucket::ALL.len()],
}

impl<'a> Tables<'a> {
    fn new(transaction: &'a WriteTransaction) -> Self {
        Self {
            transaction,
            open: Default::default(),
        }
    }

    fn apply(&mut self, change: &Change, usage: &mut Usage) -> Result<(), ::redb::Error> {
        let (bucket, key) = change.key();
        let slot = &mut self.open[usize::from(bucket.tag())];
        let table = match slot {
            Some(table) => table,
            None => slot.insert(self.transaction.open_table(table(bucket))?),
        };

        let old = match change {
            Change::Put(_, _, value) => {
                usage.add(change.bytes());
                table.insert(&key[..], &value[..])?
            }
            Change::Delete(..) => table.remove(&key[..])?,
        };
        if let Some(old) = old {
            usage.remove(key.len() + old.value().len());
        }
        Ok(())
    }
}

/// Removes files that were not completed. The caller must have locked the database file, if there
/// is one.
pub(super) fn remove_leftovers(disk: &Arc<dyn Disk>, dir: &Path) -> Result<(), Fatal> {
    let is_leftover = |name: &str| name.starts_with(FILE) && name.ends_with(".new");
    directory::remove_leftovers(disk.as_ref(), dir, is_leftover, |path| disk.remove(path))
}

/// The table of a bucket.
pub(super) fn table(bucket: Bucket) -> TableDefinition<'static, &'static [u8], &'static [u8]> {
    TableDefinition::new(bucket.name())
}

/// Opens the database. An existing one is first opened without a cache, to verify it. The pages then
/// pass through one buffer, which stays in the processor's cache.
fn open_database(storage: &Storage, exists: bool) -> Result<Database, ::redb::Error> {
    if exists {
        Database::builder()
            .set_cache_size(0)
            .set_check_integrity_on_open(true)
            .create_with_backend(storage.clone())?
            .close()?;
    }
    Ok(Database::builder()
        .set_cache_size(CACHE_BYTES)
        .create_with_backend(storage.clone())?)
}

/// Creates the tables of a new file. Returns the usage, and whether the records are in blocks.
fn init_tables(database: &Database) -> Result<(Usage, bool), ::redb::Error> {
    let transaction = database.begin_write()?;
    if let Some(usage) = Usage::read(&transaction)? {
        transaction.abort()?;
        return match database.begin_read()?.open_table(blocks::TABLE) {
            Ok(_) => Ok((usage, true)),
            Err(TableError::TableTypeMismatch(_)) => Ok((usage, false)),
            Err(error) => Err(error.into()),
        };
    }

    for bucket in Bucket::ALL {
        match bucket {
            Bucket::Key => drop(transaction.open_table(blocks::TABLE)?),
            _ => drop(transaction.open_table(table(bucket))?),
        }
    }

    let usage = Usage::default();
    usage.write(&transaction)?;
    transaction.commit()?;
    Ok((usage, true))
}

/// Creates an empty file in `dir` that no open finds. Returns the file and its path.
pub(super) fn create_new(
    disk: &Arc<dyn Disk>,
    dir: &Path,
) -> Result<(Arc<dyn File>, PathBuf), Fatal> {
    let mut number = 0;
    loop {
        let path = dir.join(format!("{FILE}.{number}.new"));
        match disk.open(&path, OpenMode::CreateNew) {
            Ok(file) => return Ok((file, path)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(directory::io_error(&path, error)),
        }
    }
}

/// Converts an error of redb, by what the operator can do about it.
pub(super) fn fatal(path: &Path, error: impl Into<::redb::Error>) -> Fatal {
    use ::redb::Error;

    let damaged = |what: String| Fatal::Damaged {
        path: path.to_owned(),
        what,
    };
    match error.into() {
        Error::Corrupted(what) => damaged(what),
        Error::Io(error)
            if matches!(
                error.kind(),
                ErrorKind::InvalidData | ErrorKind::UnexpectedEof
            ) =>
        {
            damaged(error.to_string())
        }
        Error::Io(error) => directory::io_error(path, error),
        Error::DatabaseAlreadyOpen => locked(path),
        Error::PreviousIo => Fatal::Engine(format!(
            "{}: an earlier access to the file has failed: restart the member",
            path.display()
        )),
        error @ (Error::TableDoesNotExist(_)
        | Error::TableTypeMismatch(_)
        | Error::TypeDefinitionChanged(_)
        | Error::TableIsMultimap(_)
        | Error::TableIsNotMultimap(_)
        | Error::UpgradeRequired(_)
        | Error::RepairAborted) => damaged(error.to_string()),
        error => Fatal::Engine(format!("{}: {error}", path.display())),
    }
}

pub(super) fn locked(path: &Path) -> Fatal {
    Fatal::Locked {
        path: path.to_owned(),
    }
}
