//! Cache of the last known instances on disk, for a start while the store is unreachable.
//!
//! Each process has a file of its own, because two processes would overwrite each other's services.
//! The file is replaced atomically (written to a temporary file, synced, renamed), so after a crash
//! it holds either the old or the new content. It is read once, at start, and its content is used
//! only until the store has been read. A service that is no longer followed is removed from the
//! file after a week.

use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use catena_runtime::{SystemDisk, replace_file, unix_millis};
use catena_util::task::spawn_blocking;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{sync::Notify, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::Snapshot;
use crate::{Error, Instance, Result, ServiceName, ServiceSettings, layout};

/// The format version of the file.
const VERSION: u32 = 1;

/// Delay between a change and the write of the file, because changes come in bursts.
const WRITE_DELAY: Duration = Duration::from_secs(1);

/// How long a service remains in the file after it was followed for the last time: long enough for
/// a program that rarely needs the service.
const UNUSED_RETENTION: Duration = Duration::from_secs(7 * 86_400);

/// The largest file that is read: several hundred thousand instances.
const FILE_BYTES_MAX: u64 = 256 << 20;

#[derive(Serialize, Deserialize)]
struct Content {
    v: u32,
    services: BTreeMap<String, Service>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Service {
    settings: ServiceSettings,
    instances: Vec<serde_json::Value>,
    /// Since when the service is no longer followed, in milliseconds since 1970. Absent while the
    /// service is followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unused_since_ms: Option<u64>,
}

/// The cache and its file.
#[derive(Debug)]
pub(crate) struct DiskCache {
    path: PathBuf,
    /// Locks the file against other processes. `None` once the file is left to them.
    lock: tokio::sync::Mutex<Option<File>>,
    /// The services by name. At first as read from the file.
    services: Mutex<BTreeMap<String, Service>>,
    changed: Notify,
}

impl std::fmt::Debug for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} instances", self.instances.len())
    }
}

impl Service {
    fn is_expired(&self) -> bool {
        self.unused_since_ms.is_some_and(|since| {
            let unused_for = Duration::from_millis(unix_millis().saturating_sub(since));
            unused_for > UNUSED_RETENTION
        })
    }
}

impl DiskCache {
    /// Locks the file for this process and reads it. A missing or unreadable file counts as empty.
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let error = |reason: String| Error::CacheFile {
            path: path.display().to_string(),
            reason,
        };
        let lock = File::options()
            .create(true)
            .append(true)
            .open(sibling_path(path, "lock"))
            .map_err(|cause| error(cause.to_string()))?;
        lock.try_lock().map_err(|cause| match cause {
            TryLockError::WouldBlock => error("it is in use by another process".to_owned()),
            TryLockError::Error(cause) => error(format!("cannot lock it: {cause}")),
        })?;

        let mut services = match read(path) {
            Ok(services) => services,
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(cause) => {
                warn!(
                    path = %path.display(),
                    %cause,
                    "cannot read the cache file of discovery, starting without it"
                );
                BTreeMap::new()
            }
        };

        // None of them is followed yet.
        for service in services.values_mut() {
            service.unused_since_ms.get_or_insert_with(unix_millis);
        }
        Ok(Self {
            path: path.to_owned(),
            lock: Some(lock).into(),
            services: Mutex::new(services),
            changed: Notify::new(),
        })
    }

    /// The cached instances and settings of a service that the process follows from now on.
    pub(super) fn load(&self, name: &ServiceName) -> Option<(Vec<Instance>, ServiceSettings)> {
        let service = {
            let mut services = self.services.lock();
            let service = services.get_mut(name.as_str())?;
            service.unused_since_ms = None;
            service.clone()
        };
        let instances = service.instances.into_iter();
        let mut instances: Vec<_> = instances
            .filter_map(|json| layout::from_json(name, json))
            .collect();
        instances.sort_by(|a, b| a.id.cmp(&b.id));
        instances.dedup_by(|a, b| a.id == b.id);
        Some((instances, service.settings))
    }

    /// Caches the latest snapshot of a followed service.
    pub(super) fn save(&self, name: &ServiceName, snapshot: &Snapshot) {
        let instances = snapshot.instances.iter();
        let service = Service {
            settings: (*snapshot.settings).clone(),
            instances: instances
                .map(|instance| layout::to_json(instance))
                .collect(),
            unused_since_ms: None,
        };
        self.services.lock().insert(name.to_string(), service);
        self.changed.notify_one();
    }

    /// Notes that a service is no longer followed.
    pub(super) fn release(&self, name: &ServiceName) {
        if let Some(service) = self.services.lock().get_mut(name.as_str()) {
            service.unused_since_ms = Some(unix_millis());
            self.changed.notify_one();
        }
    }

    /// Writes the file after changes, and a last time when the registry closes.
    pub(crate) async fn run(self: Arc<Self>, closing: CancellationToken) {
        loop {
            tokio::select! {
                () = closing.cancelled() => break,
                () = self.changed.notified() => {}
            }
            tokio::select! {
                () = closing.cancelled() => break,
                () = sleep(WRITE_DELAY) => self.write(self.lock.lock().await.as_ref()).await,
            }
        }
        self.release_file().await;
    }

    /// Writes the file a last time, and lets another process use it.
    pub(crate) async fn release_file(&self) {
        let mut lock = self.lock.lock().await;
        self.write(lock.as_ref()).await;
        *lock = None;
    }

    /// Writes the file, if this process still has its lock.
    async fn write(&self, lock: Option<&File>) {
        if lock.is_none() {
            return;
        }
        let services = {
            let mut services = self.services.lock();
            services.retain(|_, service| !service.is_expired());
            services.clone()
        };
        let content = Content {
            v: VERSION,
            services,
        };

        let path = self.path.clone();
        let written = spawn_blocking(move || write(&path, &content)).await;
        match written {
            Ok(Ok(())) => {}
            Ok(Err(cause)) => {
                let path = self.path.display();
                warn!(%path, %cause, "cannot write the cache file of discovery");
            }
            Err(panic) => warn!(%panic, "writing the cache file of discovery failed"),
        }
    }
}

fn sibling_path(path: &Path, extension: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(extension);
    name.into()
}

fn read(path: &Path) -> io::Result<BTreeMap<String, Service>> {
    let length = fs::metadata(path)?.len();
    if length > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "the file is too large: {length} bytes"
        )));
    }
    let content: Content = serde_json::from_slice(&fs::read(path)?)?;
    if content.v != VERSION {
        return Err(io::Error::other(format!(
            "unsupported format version {}",
            content.v
        )));
    }
    Ok(content.services)
}

fn write(path: &Path, content: &Content) -> io::Result<()> {
    replace_file(&SystemDisk, path, &serde_json::to_vec(content)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user() -> ServiceName {
        ServiceName::new("user").unwrap()
    }

    fn snapshot() -> Snapshot {
        let instance = Instance::new(user(), "1", vec!["grpc://h:1".parse().unwrap()]);
        Snapshot {
            instances: Arc::new([Arc::new(instance)]),
            ..Snapshot::unknown()
        }
    }

    #[tokio::test]
    async fn saved_instances_are_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cold.json");
        let disk_cache = Arc::new(DiskCache::open(&path).unwrap());
        assert!(disk_cache.load(&user()).is_none());
        disk_cache.save(&user(), &snapshot());
        let closing = CancellationToken::new();
        closing.cancel();
        disk_cache.run(closing).await;
        let (instances, settings) = DiskCache::open(&path).unwrap().load(&user()).unwrap();
        assert_eq!(instances, [(*snapshot().instances[0]).clone()]);
        assert_eq!(settings, ServiceSettings::default());
    }

    #[tokio::test]
    async fn services_that_are_no_longer_followed_are_removed_after_a_week() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cold.json");
        let yesterday = unix_millis() - 86_400_000;
        let content = serde_json::json!({"v": 1, "services": {
            "followed": {"settings": {}, "instances": []},
            "old": {"settings": {}, "instances": [], "unused_since_ms": 1},
            "recent": {"settings": {}, "instances": [], "unused_since_ms": yesterday},
            "used-again": {"settings": {}, "instances": [], "unused_since_ms": 1},
        }});
        fs::write(&path, content.to_string()).unwrap();

        let disk_cache = Arc::new(DiskCache::open(&path).unwrap());
        let used_again = ServiceName::new("used-again").unwrap();
        assert!(disk_cache.load(&used_again).is_some());

        disk_cache.save(&user(), &snapshot());
        disk_cache.release(&user());
        disk_cache.release_file().await;

        let services = read(&path).unwrap();
        let names: Vec<&str> = services.keys().map(String::as_str).collect();
        assert_eq!(names, ["followed", "recent", "used-again", "user"]);

        let unused_since = |name: &str| services[name].unused_since_ms;
        assert_eq!(unused_since("recent"), Some(yesterday));
        assert_eq!(unused_since("used-again"), None);
        assert!(unused_since("followed") > Some(yesterday));
        assert!(unused_since("user") > Some(yesterday));
    }

    #[test]
    fn file_is_locked_for_one_process() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cold.json");
        let _held = DiskCache::open(&path).unwrap();
        assert_eq!(DiskCache::open(&path).unwrap_err().reason(), "CACHE_FILE");
    }

    #[test]
    fn unreadable_file_counts_as_empty() {
        let dir = tempfile::tempdir().unwrap();
        for (number, text) in ["", "{", r#"{"v":2,"services":{}}"#].iter().enumerate() {
            let path = dir.path().join(number.to_string());
            fs::write(&path, text).unwrap();
            assert!(DiskCache::open(&path).unwrap().load(&user()).is_none());
        }
    }
}
