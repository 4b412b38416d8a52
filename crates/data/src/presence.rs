//! [`Presence`]: lets the processes of an SQLite file see at once that the holder of a lease has died.
//!
//! Each holder locks a file that is named after its id. The kernel releases the lock of a process that
//! dies, so a file without a lock proves the death. A holder without a file keeps its lease
//! until the lease ends.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::{Database, lease::DURATION_MAX};

const PREFIX: &str = "holder-";

/// The file of a dead holder stays until any lease of that holder has ended.
const RETENTION: Duration = DURATION_MAX;

/// The lock of one holder. Dropping it removes its file.
#[derive(Debug)]
pub struct Presence {
    path: PathBuf,
    file: File,
}

impl Presence {
    /// Announces a holder with a random id. `None` on a database server, or if the file cannot be locked.
    pub fn announce(database: &Database, id: u64) -> Option<Self> {
        Self::announce_in(database.signals().directory()?, id).ok()
    }

    fn announce_in(directory: &Path, id: u64) -> io::Result<Self> {
        for entry in fs::read_dir(directory)?.flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                let _tried_again_by_the_next_holder = clean_up(&entry.path());
            }
        }
        let path = directory.join(file_name(id));
        let presence = Self {
            file: File::create_new(&path)?,
            path,
        };
        // Other processes hold this lock only for the moment of a check.
        presence.file.lock()?;
        Ok(presence)
    }

    /// Whether the process of another holder has certainly died.
    pub fn has_died(&self, id: u64) -> bool {
        is_unlocked(&self.path.with_file_name(file_name(id)))
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let _cleaned_up_otherwise = fs::remove_file(&self.path);
    }
}

fn file_name(id: u64) -> String {
    format!("{PREFIX}{id:x}")
}

fn is_unlocked(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| file.try_lock_shared().is_ok())
}

/// Writes to the file of a dead holder, which records the time, and removes it after [`RETENTION`].
fn clean_up(path: &Path) -> io::Result<()> {
    if !is_unlocked(path) {
        return Ok(());
    }
    let metadata = fs::metadata(path)?;
    if metadata.len() == 0 {
        fs::write(path, "dead\n")?;
    } else if metadata
        .modified()?
        .elapsed()
        .is_ok_and(|age| age > RETENTION)
    {
        fs::remove_file(path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn only_a_file_without_a_lock_proves_a_death() {
        let dir = tempfile::tempdir().unwrap();
        let announce = |id| Presence::announce_in(dir.path(), id).unwrap();
        let (observer, holder) = (announce(1), announce(2));
        assert_eq!([1, 2, 3].map(|id| observer.has_died(id)), [false; 3]);

        holder.file.unlock().unwrap();
        assert!(announce(4).has_died(2) && announce(5).has_died(2));

        holder
            .file
            .set_modified(SystemTime::now() - 2 * RETENTION)
            .unwrap();
        drop(announce(6));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
