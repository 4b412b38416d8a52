//! `--enable-log-rotation`: a log file that is renamed when it reaches its size limit.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::mpsc::{SyncSender, sync_channel},
    thread,
};

use catena_telemetry::log::LineWriter;
use tracing::Level;

use super::backups;

/// The file and the options of `--log-rotation-config-json`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rotation {
    pub(crate) path: PathBuf,
    /// The size that the file does not exceed, unless a single line does.
    pub(crate) bytes_max: u64,
    /// Backups that are older are deleted; 0 means no limit.
    pub(crate) days_max: u64,
    /// The number of backups to keep; 0 means all.
    pub(crate) backups_max: u64,
    /// Whether the names of backups have the local time instead of UTC.
    pub(crate) uses_local_time: bool,
    /// Whether backups are compressed with gzip.
    pub(crate) compresses: bool,
}

/// Appends lines to the file of a [`Rotation`].
pub(super) struct RotatedFile {
    rotation: Rotation,
    file: File,
    /// The bytes in the file; after a failed rotation, those that were added since.
    bytes: u64,
    /// Wakes the thread that compresses and deletes backups. The thread ends when this is dropped.
    cleaner: SyncSender<()>,
}

impl RotatedFile {
    /// Creates the file and its directory if they do not exist.
    pub(super) fn open(rotation: Rotation) -> io::Result<Self> {
        let file = open_for_appending(&rotation.path)?;
        // One waiting request is enough, because each run handles all backups.
        let (cleaner, requests) = sync_channel(1);
        let settings = rotation.clone();
        let clean_up = move || {
            for () in [()].into_iter().chain(requests) {
                if let Err(error) = backups::clean_up(&settings) {
                    tracing::warn!(%error, "failed to compress or delete old log files");
                }
            }
        };

        let thread = thread::Builder::new().name("log-backups".to_owned());
        thread.spawn(clean_up)?;
        Ok(Self {
            bytes: file.metadata()?.len(),
            rotation,
            file,
            cleaner,
        })
    }

    fn rotate(&mut self) -> io::Result<()> {
        let path = &self.rotation.path;
        let old = self.file.metadata()?;
        match fs::rename(path, backups::unused_path(&self.rotation)) {
            // Someone has deleted the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        self.file = open_for_appending(path)?;
        let _already_requested = self.cleaner.try_send(());
        backups::copy_access(&old, &self.file)
    }
}

impl LineWriter for RotatedFile {
    fn write_line(&mut self, _level: Level, line: &str) -> io::Result<()> {
        let length = line.len() as u64;
        if self.bytes > 0 && self.bytes + length > self.rotation.bytes_max {
            self.bytes = 0;
            // The old file keeps growing, so no line is lost. A writer cannot log.
            if let Err(error) = self.rotate() {
                let path = self.rotation.path.display();
                crate::print_to_stderr(format_args!("cannot rotate log file {path}: {error}"));
            }
        }
        self.bytes += length;
        self.file.write_all(line.as_bytes())
    }
}

fn open_for_appending(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut options = catena_util::private::options();
    let file = options.create(true).append(true).open(path)?;
    match fs::symlink_metadata(path)?.is_file() {
        true => Ok(file),
        // A rotation would rename a device or a link, such as /dev/stdout.
        false => Err(io::Error::other("only a regular file can be rotated")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_lost_or_split_across_rotations_and_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let logs = dir.path().join("logs");
        let rotation = Rotation {
            path: logs.join("etcd.log"),
            bytes_max: 8,
            ..Rotation::default()
        };

        for lines in [
            &["one\n", "two\n", "six\n"][..],
            &["ten\n", "very long\n", "end\n"],
        ] {
            let mut file = RotatedFile::open(rotation.clone()).unwrap();
            for line in lines {
                file.write_line(Level::INFO, line).unwrap();
            }
        }

        let entries = fs::read_dir(logs).unwrap();
        let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        let texts = paths.iter().map(|path| fs::read_to_string(path).unwrap());
        let expected = ["one\ntwo\n", "six\nten\n", "very long\n", "end\n"];
        assert_eq!(texts.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn new_file_has_the_owner_of_the_old_one() {
        use std::os::unix::fs::{MetadataExt, chown};

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.log");
        fs::write(&path, "old\n").unwrap();
        // Without root, the file keeps the owner that it has.
        let _not_root = chown(&path, Some(1), Some(1));
        let state = || {
            path.metadata()
                .map(|file| (file.uid(), file.gid(), file.mode(), file.len()))
        };
        let before = state().unwrap();
        let rotation = Rotation {
            path: path.clone(),
            ..Rotation::default()
        };
        let mut file = RotatedFile::open(rotation).unwrap();
        file.write_line(Level::INFO, "new\n").unwrap();
        assert_eq!(state().unwrap(), before);
    }

    #[test]
    fn a_link_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("link");
        std::os::unix::fs::symlink(dir.path().join("file"), &path).unwrap();
        let rotation = Rotation {
            path,
            ..Rotation::default()
        };
        assert!(RotatedFile::open(rotation).is_err());
    }
}
