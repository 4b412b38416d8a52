//! [`Reloader`]: loads a value from files, and again after they have changed.

use std::{
    fmt, fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use parking_lot::Mutex;
use tracing::warn;

/// Loads a value from files, such as a TLS configuration, and again after a file has changed.
///
/// If a changed file cannot be used, the previous value stays in use, and the next call tries
/// again. This happens when a certificate is renewed, because the certificate and its key are not
/// replaced at the same time.
pub struct Reloader<T, E> {
    files: Vec<PathBuf>,
    read: Box<dyn Fn() -> Result<T, E> + Send + Sync>,
    /// The lock is held while files are read, so it must not be taken on an async thread.
    loaded: Mutex<Option<Loaded<T>>>,
}

/// A value, and the versions of the files from which it was read.
struct Loaded<T> {
    value: Arc<T>,
    versions: Vec<FileVersion>,
    /// Later versions that could not be used and were reported.
    reported: Option<Vec<FileVersion>>,
    /// Why the current versions cannot be used.
    error: Option<String>,
}

/// Device, inode, size and modification time, by which a replaced file is recognised. `None` if the
/// file does not exist.
type FileVersion = Option<(u64, u64, u64, Option<SystemTime>)>;

fn file_version(path: &Path) -> FileVersion {
    let found = fs::metadata(path).ok()?;
    Some((found.dev(), found.ino(), found.len(), found.modified().ok()))
}

impl<T, E: fmt::Display> Reloader<T, E> {
    /// `read` creates the value from `files`. The first call of [`load`](Self::load) calls it.
    pub fn new(
        files: Vec<PathBuf>,
        read: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Self {
        Self {
            files,
            read: Box::new(read),
            loaded: Mutex::new(None),
        }
    }

    /// Returns the value of the current files or, if they cannot be used, the previous value. Fails
    /// if there is no previous value. Blocks while files are read.
    pub fn load(&self) -> Result<Arc<T>, E> {
        let mut loaded = self.loaded.lock();
        // Determined before the files are read, so that the next call notices a change in between.
        let versions: Vec<FileVersion> = self.files.iter().map(|path| file_version(path)).collect();
        if let Some(known) = loaded.as_mut().filter(|known| known.versions == versions) {
            known.error = None;
            return Ok(Arc::clone(&known.value));
        }

        let error = match (self.read)() {
            Ok(value) => {
                let value = Arc::new(value);
                *loaded = Some(Loaded {
                    value: Arc::clone(&value),
                    versions,
                    reported: None,
                    error: None,
                });
                return Ok(value);
            }
            Err(error) => error,
        };

        let Some(known) = loaded.as_mut() else {
            return Err(error);
        };

        // Every call tries again, but there is one warning for each change.
        if known.reported.as_ref() != Some(&versions) {
            warn!(%error, "cannot load changed TLS files, using the previous ones");
            known.reported = Some(versions);
        }
        known.error = Some(error.to_string());
        Ok(Arc::clone(&known.value))
    }

    /// Why the current files cannot replace the value in use. Blocks while files are read.
    #[doc(hidden)]
    pub fn reload_error(&self) -> Option<String> {
        self.loaded.lock().as_ref()?;
        self.load().ok()?;
        self.loaded.lock().as_ref()?.error.clone()
    }
}

impl<T, E> fmt::Debug for Reloader<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloader")
            .field("files", &self.files)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn value_follows_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("number");
        // Replaces the file atomically, as tools that renew certificates do.
        let replace = |text: &str| {
            let new = dir.path().join("new");
            fs::write(&new, text).unwrap();
            fs::rename(new, &path).unwrap();
        };

        let reads = Arc::new(AtomicUsize::new(0));
        let (file, counted) = (path.clone(), reads.clone());
        let number = Reloader::new(vec![path.clone()], move || {
            counted.fetch_add(1, Ordering::Relaxed);
            let text = fs::read_to_string(&file).map_err(|error| error.to_string())?;
            text.parse::<u32>().map_err(|error| error.to_string())
        });
        assert!(number.load().is_err());

        replace("1");
        assert_eq!(*number.load().unwrap(), 1);
        assert_eq!(*number.load().unwrap(), 1);
        assert_eq!(reads.load(Ordering::Relaxed), 2);

        for unusable in ["one", "two"] {
            replace(unusable);
            assert_eq!(*number.load().unwrap(), 1);
        }
        fs::remove_file(&path).unwrap();
        assert_eq!(*number.load().unwrap(), 1);

        // Of another length than the first file, whose inode it can have.
        replace("33");
        assert_eq!(*number.load().unwrap(), 33);
    }
}
