//! The files in an engine's directory.
//!
//! ```text
//! ENGINE            "redb 2": the engine, and the newest format that its files may have
//! db.redb           redb's file
//! db.redb.N.new     a new file of redb that is being written; removed by the next open
//! db.redb.unsynced  a sync of redb's file has failed; the next open copies the file
//! sled/CURRENT      number of the directory that sled uses
//! sled/N/           sled's files; directories with other numbers are removed by the next open
//! ```
//!
//! An engine is replaced by one rename of a file (`db.redb` or `sled/CURRENT`) and a sync of its
//! directory. So a crash leaves the old or the new engine.

use std::{
    io,
    path::{Path, PathBuf},
};

use catena_runtime::{Disk, OpenMode, replace_file};

use super::Engine;
use crate::error::Fatal;

/// The file that names the engine and the format of the directory.
const MARKER: &str = "ENGINE";

/// Maximum bytes that are read from a text file. These files have a few bytes.
const TEXT_BYTES_MAX: u64 = 1 << 10;

/// Files of engines, and the error if they exist without the file `ENGINE`.
const ENGINE_FILES: [(&str, &str); 2] = [
    (
        "db.redb",
        "the file is missing, but there is a redb database: create the file with the line `redb 2`",
    ),
    (
        "sled",
        "the file is missing, but there is a sled database: create the file with the line `sled 1`",
    ),
];

/// The database file of etcd itself.
const ETCD_FILE: &str = "db";

/// Checks that `dir` belongs to `engine`. A new directory is created and marked.
pub(super) fn check_or_create(engine: Engine, disk: &dyn Disk, dir: &Path) -> Result<(), Fatal> {
    let path = dir.join(MARKER);
    if disk.exists(&path) {
        return check(engine, &path, &read_text(disk, &path)?);
    }

    for (name, what) in ENGINE_FILES {
        if disk.exists(&dir.join(name)) {
            let what = what.to_owned();
            return Err(Fatal::Damaged { path, what });
        }
    }

    if disk.exists(&dir.join(ETCD_FILE)) {
        return Err(Fatal::Engine(format!(
            "{} contains the data of an etcd, which catena cannot open: take a snapshot with \
             `etcdctl snapshot save` and restore it with Catena's `restore`",
            dir.display()
        )));
    }
    if engine == Engine::Memory {
        return Ok(());
    }

    disk.create_dir_all(dir)
        .map_err(|error| io_error(dir, error))?;
    sync_ancestors(disk, dir)?;
    write_text(disk, &path, &newest_marker(engine))
}

/// Makes older programs refuse `dir`. This must precede the use of a file in the newest format.
pub(super) fn mark_newest_format(engine: Engine, disk: &dyn Disk, dir: &Path) -> Result<(), Fatal> {
    let (path, marker) = (dir.join(MARKER), newest_marker(engine));
    if disk.exists(&path) && read_text(disk, &path)? == marker {
        return Ok(());
    }
    write_text(disk, &path, &marker)
}

/// The format of new files. All earlier formats can be opened too.
fn newest_format(engine: Engine) -> u32 {
    match engine {
        Engine::Redb => 2,
        Engine::Sled | Engine::Memory => 1,
    }
}

fn newest_marker(engine: Engine) -> String {
    format!("{} {}\n", engine.name(), newest_format(engine))
}

/// The engine that `dir` is marked with, if any.
pub(super) fn marked_engine(disk: &dyn Disk, dir: &Path) -> Result<Option<Engine>, Fatal> {
    let path = dir.join(MARKER);
    if !disk.exists(&path) {
        return Ok(None);
    }
    let marker = read_text(disk, &path)?;
    Ok(marker.split_whitespace().next().and_then(Engine::from_name))
}

fn check(engine: Engine, path: &Path, marker: &str) -> Result<(), Fatal> {
    let mut words = marker.split_whitespace();
    let found_engine = words.next().and_then(Engine::from_name);
    let format = words.next().and_then(|word| word.parse::<u32>().ok());
    let (Some(found_engine), Some(format)) = (found_engine, format) else {
        return Err(Fatal::Damaged {
            path: path.to_owned(),
            what: format!(
                "expected a storage engine and a format, such as `redb 2`, found \
                 {marker:?}: restore that line"
            ),
        });
    };

    if found_engine != engine {
        let dir = path.parent().unwrap_or(path).display();
        return Err(Fatal::Engine(format!(
            "{dir} was created with the storage engine {0} and cannot be opened with {1}: start \
             with --storage-engine {0}, or take a snapshot with {0} and restore it into an empty \
             directory with {1}",
            found_engine.name(),
            engine.name(),
        )));
    }

    let known = newest_format(engine);
    if !(1..=known).contains(&format) {
        return Err(Fatal::Format {
            path: path.to_owned(),
            found: format,
            known,
        });
    }
    Ok(())
}

/// Reads a small text file.
pub(super) fn read_text(disk: &dyn Disk, path: &Path) -> Result<String, Fatal> {
    let file = disk
        .open(path, OpenMode::Read)
        .map_err(|error| io_error(path, error))?;
    let len = file
        .len()
        .map_err(|error| io_error(path, error))?
        .min(TEXT_BYTES_MAX);
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0)
        .map_err(|error| io_error(path, error))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Writes a small text file atomically: after a crash it has the old or the new contents.
pub(super) fn write_text(disk: &dyn Disk, path: &Path, text: &str) -> Result<(), Fatal> {
    replace_file(disk, path, text.as_bytes()).map_err(|error| io_error(path, error))
}

/// Renames a file, replacing an existing one, and makes the rename durable.
pub(super) fn rename_durably(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), Fatal> {
    disk.rename(from, to).map_err(|error| io_error(to, error))?;
    sync_parent_dir(disk, to)
}

/// Makes the name of a file durable.
pub(super) fn sync_parent_dir(disk: &dyn Disk, path: &Path) -> Result<(), Fatal> {
    let dir = path.parent().unwrap_or(path);
    disk.sync_dir(dir).map_err(|error| io_error(dir, error))
}

/// Makes the names of a directory and of its parent durable. In a new data directory both are new.
fn sync_ancestors(disk: &dyn Disk, dir: &Path) -> Result<(), Fatal> {
    for above in dir.ancestors().skip(1).take(2) {
        if !above.as_os_str().is_empty() {
            disk.sync_dir(above)
                .map_err(|error| io_error(above, error))?;
        }
    }
    Ok(())
}

/// Removes the entries of `dir` for whose names `is_leftover` returns true.
pub(super) fn remove_leftovers(
    disk: &dyn Disk,
    dir: &Path,
    is_leftover: impl Fn(&str) -> bool,
    remove: impl Fn(&Path) -> io::Result<()>,
) -> Result<(), Fatal> {
    for name in disk.list(dir).map_err(|error| io_error(dir, error))? {
        if is_leftover(&name) {
            let path = dir.join(name);
            remove(&path).map_err(|error| io_error(&path, error))?;
            tracing::info!(
                path = %path.display(),
                "removed files of an interrupted defragmentation or snapshot installation"
            );
        }
    }
    Ok(())
}

/// The error of a file access, with its path.
pub(super) fn io_error(path: &Path, error: io::Error) -> Fatal {
    Fatal::Io {
        path: PathBuf::from(path),
        error,
    }
}

#[cfg(test)]
mod tests {
    use catena_runtime::SystemDisk;

    use super::*;

    #[test]
    fn other_engine_is_refused_with_advice() {
        let dir = tempfile::tempdir().unwrap();
        check_or_create(Engine::Redb, &SystemDisk, dir.path()).unwrap();
        check_or_create(Engine::Redb, &SystemDisk, dir.path()).unwrap();
        let error = check_or_create(Engine::Sled, &SystemDisk, dir.path())
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("created with the storage engine redb"),
            "{error}"
        );
        assert!(error.contains("cannot be opened with sled"), "{error}");
        assert!(error.contains("--storage-engine redb"), "{error}");
        assert!(check_or_create(Engine::Memory, &SystemDisk, dir.path()).is_err());
    }

    #[test]
    fn other_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(MARKER), "redb 3\n").unwrap();
        let error = check_or_create(Engine::Redb, &SystemDisk, dir.path())
            .unwrap_err()
            .to_string();
        assert!(error.contains("has format 3"), "{error}");
    }

    #[test]
    fn damaged_marker_is_refused_with_its_path() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["", "redb", "lmdb 1", "redb one", "\0\0\0\0"] {
            std::fs::write(dir.path().join(MARKER), text).unwrap();
            let error = check_or_create(Engine::Redb, &SystemDisk, dir.path())
                .unwrap_err()
                .to_string();
            assert!(error.contains("ENGINE"), "{error}");
        }
    }

    #[test]
    fn directory_of_etcd_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("db"), "bbolt").unwrap();
        let error = check_or_create(Engine::Redb, &SystemDisk, dir.path())
            .unwrap_err()
            .to_string();
        assert!(error.contains("`restore`"), "{error}");
    }
}
