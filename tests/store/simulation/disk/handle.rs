//! The disk as one process sees it.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_runtime::{BoxFuture, Disk, File, OpenMode};
use parking_lot::Mutex;

use super::{
    content::{Change, FileContent},
    device::{DirChange, DiskState, SimDisk, apply},
};
use crate::sim::{self, Event, count_event};

fn process_ended() -> io::Error {
    io::Error::other("the process that opened this has crashed")
}

/// The disk as one process sees it.
pub(super) struct DiskHandle {
    pub(super) disk: Arc<SimDisk>,
    pub(super) generation: u64,
}

impl DiskHandle {
    fn with<T>(&self, act: impl FnOnce(&mut DiskState) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.disk.state.lock();
        if state.generation != self.generation {
            return Err(process_ended());
        }
        act(&mut state)
    }
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, path.display().to_string())
}

fn removal(path: &Path) -> DirChange {
    DirChange {
        path: path.to_owned(),
        node: None,
    }
}

impl Disk for DiskHandle {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let content = self.with(|state| {
            let found = state.current.get(path).cloned();
            match (found, mode) {
                (Some(None), _) => Err(io::ErrorKind::IsADirectory.into()),
                (Some(Some(_)), OpenMode::CreateNew) => Err(io::ErrorKind::AlreadyExists.into()),
                (Some(Some(content)), _) => Ok(content),
                (None, OpenMode::Read | OpenMode::Write) => Err(not_found(path)),
                (None, OpenMode::CreateNew | OpenMode::Create) => {
                    let parent = path.parent().unwrap_or(Path::new(""));
                    if !state.current.contains_key(parent) {
                        return Err(not_found(parent));
                    }
                    let content = Arc::new(Mutex::new(FileContent::default()));
                    state.change_entries(vec![DirChange {
                        path: path.to_owned(),
                        node: Some(Some(content.clone())),
                    }]);
                    Ok(content)
                }
            }
        })?;

        Ok(Arc::new(OpenFile {
            disk: self.disk.clone(),
            path: path.to_owned(),
            generation: self.generation,
            writable: mode != OpenMode::Read,
            holds_lock: Mutex::new(false),
            content,
        }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.with(|state| {
            let mut above: Vec<_> = path.ancestors().collect();
            above.reverse();

            for dir in above {
                match state.current.get(dir) {
                    Some(None) => {}
                    Some(Some(_)) => return Err(io::ErrorKind::NotADirectory.into()),
                    None => state.change_entries(vec![DirChange {
                        path: dir.to_owned(),
                        node: Some(None),
                    }]),
                }
            }
            Ok(())
        })
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.with(|state| {
            if !matches!(state.current.get(path), Some(None)) {
                return Err(not_found(path));
            }
            let names = state
                .current
                .keys()
                .filter(|name| name.parent() == Some(path));
            let names = names.filter_map(|name| name.file_name());
            Ok(names
                .map(|name| name.to_string_lossy().into_owned())
                .collect())
        })
    }

    fn exists(&self, path: &Path) -> bool {
        self.with(|state| Ok(state.current.contains_key(path)))
            .unwrap_or(false)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        // The log renames a preallocated file when it starts a new segment.
        if to.extension().is_some_and(|extension| extension == "wal") {
            count_event(Event::LogRotated);
        }

        self.with(|state| {
            let moved = state
                .current
                .iter()
                .filter(|(path, _)| path.starts_with(from));
            let moved: Vec<_> = moved
                .map(|(path, node)| (path.clone(), node.clone()))
                .collect();
            if moved.is_empty() {
                return Err(not_found(from));
            }

            let mut changes: Vec<_> = moved.iter().map(|(path, _)| removal(path)).collect();
            changes.extend(moved.into_iter().map(|(path, node)| {
                let below = path.strip_prefix(from).unwrap_or(Path::new(""));
                let path = if below.as_os_str().is_empty() {
                    to.to_owned()
                } else {
                    to.join(below)
                };
                DirChange {
                    path,
                    node: Some(node),
                }
            }));
            state.change_entries(changes);
            Ok(())
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.with(|state| match state.current.get(path) {
            Some(Some(_)) => {
                state.change_entries(vec![removal(path)]);
                Ok(())
            }
            Some(None) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(not_found(path)),
        })
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.with(|state| {
            let inside = state.current.keys().filter(|name| name.starts_with(path));
            // One entry at a time, so that a crash can keep some.
            let inside: Vec<_> = inside.rev().map(|name| vec![removal(name)]).collect();
            if inside.is_empty() {
                return Err(not_found(path));
            }
            for changes in inside {
                state.change_entries(changes);
            }
            Ok(())
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.with(|state| {
            let concerns = |changes: &Vec<DirChange>| {
                let mut changes = changes.iter();
                changes.any(|change| change.path.parent() == Some(path) || change.path == path)
            };
            // A journal commits in order, so all earlier changes become durable too.
            let Some(last) = state.pending.iter().rposition(concerns) else {
                return Ok(());
            };
            for changes in state.pending.drain(..=last) {
                apply(&changes, &mut state.durable);
            }
            Ok(())
        })
    }

    fn real_path(&self, _path: &Path) -> Option<PathBuf> {
        None
    }

    fn sync_delay(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.disk.clone().delay())
    }
}

struct OpenFile {
    disk: Arc<SimDisk>,
    path: PathBuf,
    generation: u64,
    writable: bool,
    holds_lock: Mutex<bool>,
    content: Arc<Mutex<FileContent>>,
}

impl OpenFile {
    fn check(&self) -> io::Result<()> {
        match self.disk.state.lock().generation == self.generation {
            true => Ok(()),
            false => Err(process_ended()),
        }
    }

    fn check_writable(&self) -> io::Result<()> {
        self.check()?;
        match self.writable {
            true => Ok(()),
            false => Err(io::ErrorKind::PermissionDenied.into()),
        }
    }

    /// Returns how far a file can grow towards `len`.
    fn room(&self, len: usize) -> usize {
        let state = self.disk.state.lock();
        let Some(capacity) = state.capacity else {
            return len;
        };
        let free = capacity.saturating_sub(state.used());
        len.min(self.content.lock().current.len() + free)
    }

    fn full(&self) -> io::Error {
        sim::trace(|| format!("{} disk: full, {:?}", self.disk.name, self.path));
        count_event(Event::DiskFull);
        io::ErrorKind::StorageFull.into()
    }
}

impl File for OpenFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.check()?;
        let content = self.content.lock();
        let offset = offset as usize;
        let bytes = content.current.get(offset..offset + buf.len());
        buf.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.check_writable()?;
        let offset = offset as usize;
        let fits = self.room(offset + data.len()).saturating_sub(offset);
        let (fitting, refused) = data.split_at(fits.min(data.len()));
        // An empty write would extend the file up to `offset`.
        if !fitting.is_empty() {
            self.content.lock().change(Change::Write {
                offset,
                data: fitting.to_vec(),
            });
        }

        match refused.is_empty() {
            true => Ok(()),
            false => Err(self.full()),
        }
    }

    fn len(&self) -> io::Result<u64> {
        self.check()?;
        Ok(self.content.lock().current.len() as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        // A larger length creates a hole, which needs no space.
        self.content.lock().change(Change::SetLen(len as usize));
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        let len = len as usize;
        let room = self.room(len);
        let mut content = self.content.lock();
        if content.current.len() < room {
            content.change(Change::SetLen(room));
        }
        match room < len {
            false => Ok(()),
            true => Err(self.full()),
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.check()?;
        let left = &mut self.disk.state.lock().syncs_until_failure;
        let fails = *left == Some(0);
        *left = left.and_then(|left| left.checked_sub(1));

        let mut content = self.content.lock();
        let (name, path) = (&self.disk.name, &self.path);
        sim::trace(|| match fails {
            false => format!("{name} disk: sync {path:?}, {}", content.describe_pending()),
            true => format!(
                "{name} disk: sync of {path:?} fails, {}",
                content.describe_pending()
            ),
        });

        if fails {
            count_event(Event::SyncFailed);
            content.drop_pending();
            return Err(io::Error::other("input/output error"));
        }

        content.sync();
        Ok(())
    }

    fn try_lock(&self) -> io::Result<bool> {
        self.check()?;
        let mut holds_lock = self.holds_lock.lock();
        let mut content = self.content.lock();
        if content.locked && !*holds_lock {
            return Ok(false);
        }
        content.locked = true;
        *holds_lock = true;
        Ok(true)
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        // After a crash the lock is free already, and another process may hold it.
        if *self.holds_lock.lock() && self.check().is_ok() {
            self.content.lock().locked = false;
        }
    }
}
