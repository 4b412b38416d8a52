//! [`Signals`] and [`Listener`].

use std::{
    fs::OpenOptions,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::watcher::Watcher;
use crate::{Database, Transaction, murmur2};

/// Names are hashed to this many channels. A collision only wakes a task without need.
const CHANNELS: u32 = 251;

/// The longest pause of a listener that gets the signals of other processes.
pub(super) const POLL_WITH_SIGNALS: Duration = Duration::from_secs(1);

/// The shortest and the longest pause of other listeners.
const POLL_WITHOUT_SIGNALS: (Duration, Duration) =
    (Duration::from_millis(10), Duration::from_millis(200));

/// The longest wait for a write. The commit of a process that dies is missed if its sync took over a second.
const QUIET_MAX: Duration = Duration::from_secs(30);

pub(super) type Channels = Arc<[watch::Sender<()>]>;

/// The signals of one database.
#[derive(Debug)]
pub(crate) struct Signals {
    channels: Channels,
    directory: Option<PathBuf>,
    watcher: Option<Arc<Watcher>>,
}

impl Signals {
    /// `file` is the database, if it is SQLite.
    pub(crate) fn new(file: Option<&Path>) -> Self {
        let channels: Channels = (0..CHANNELS).map(|_| watch::Sender::new(())).collect();
        let file = file.and_then(|file| file.canonicalize().ok());
        let beside = |suffix: &str| {
            let mut name = file.clone()?.into_os_string();
            name.push(suffix);
            Some(PathBuf::from(name))
        };

        let directory =
            beside("-signals").filter(|it| catena_util::private::create_dir_all(it).is_ok());
        let watcher = (directory.as_deref().zip(beside("-wal")))
            .and_then(|(directory, wal)| Watcher::start(directory, wal, channels.clone()))
            .map(Arc::new);
        Self {
            channels,
            directory,
            watcher,
        }
    }

    /// The directory that the processes of an SQLite file share.
    pub(crate) fn directory(&self) -> Option<&Path> {
        self.directory.as_deref()
    }
}

fn channel(name: &str) -> usize {
    (murmur2(name.as_bytes()) % CHANNELS) as usize
}

pub(super) fn touch(file: &Path) {
    let _listeners_also_poll = OpenOptions::new().append(true).create(true).open(file);
}

impl Database {
    /// Wakes the [listeners](Self::listen) for this name.
    pub fn signal(&self, name: &str) {
        let (signals, channel) = (self.signals(), channel(name));
        signals.channels[channel].send_replace(());
        if let Some(directory) = &signals.directory {
            touch(&directory.join(channel.to_string()));
        }
    }

    /// Listens for the signals with this name, from now on.
    pub fn listen(&self, name: &str) -> Listener {
        let signals = self.signals();
        Listener {
            receiver: signals.channels[channel(name)].subscribe(),
            unwatched: signals
                .watcher
                .clone()
                .map(|watcher| (watcher, channel(name))),
            hears_other_processes: false,
            last_work: Instant::now(),
        }
    }
}

impl Transaction {
    /// Sends a [signal](Database::signal) after the commit.
    pub fn signal(&mut self, name: &str) {
        if !self.signals.iter().any(|known| known == name) {
            self.signals.push(name.to_owned());
        }
    }
}

/// Tells a task when to look into the database again.
#[derive(Debug)]
pub struct Listener {
    receiver: watch::Receiver<()>,
    /// The channel is watched from the first wait on, so that no signal wakes an instance that stands by.
    unwatched: Option<(Arc<Watcher>, usize)>,
    hears_other_processes: bool,
    last_work: Instant,
}

impl Listener {
    /// Waits for a signal, or at most a second. `has_found_work` tells whether the caller's last query
    /// found work. A listener that gets no signals from other processes polls more often after recent work.
    pub async fn wait(&mut self, has_found_work: bool) {
        if has_found_work {
            self.last_work = Instant::now();
        }
        if self.start_watching() {
            return;
        }
        let (shortest, longest) = POLL_WITHOUT_SIGNALS;
        let pause = match self.hears_other_processes {
            true => POLL_WITH_SIGNALS,
            false => (self.last_work.elapsed() / 8).clamp(shortest, longest),
        };
        let _polls_otherwise = timeout(pause, self.receiver.changed()).await;
    }

    /// Waits for a signal, or until a second after any write to the database. Returns `false` at once
    /// if writes cannot be noticed, as on a server.
    #[doc(hidden)]
    pub async fn wait_for_write(&mut self) -> bool {
        if !self.start_watching() && self.hears_other_processes {
            let _polls_otherwise = timeout(QUIET_MAX, self.receiver.changed()).await;
        }
        self.hears_other_processes
    }

    /// Returns `true` the first time: another process may have committed since the caller's last query.
    fn start_watching(&mut self) -> bool {
        let Some((watcher, channel)) = self.unwatched.take() else {
            return false;
        };
        self.hears_other_processes = watcher.watch(channel);
        true
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use crate::{Database, Tables};

    #[tokio::test]
    async fn a_commit_reaches_other_users_of_the_file_also_without_a_signal() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("a.db").display());
        let tables = Tables::new("test", &["CREATE TABLE news (id {serial})"]);
        let first = Database::connect(&url, &tables).await.unwrap();
        let second = Database::connect(&url, &tables).await.unwrap();
        let mut listener = second.listen("news");
        assert!(listener.wait_for_write().await);
        for has_signal in [true, false, false] {
            let mut tx = first.begin().await.unwrap();
            if has_signal {
                tx.signal("news");
            } else {
                tx.execute("INSERT INTO news VALUES (NULL)", Vec::new())
                    .await
                    .unwrap();
            }
            listener.receiver.mark_unchanged();
            tx.commit().await.unwrap();
            let limit = std::time::Duration::from_secs(60);
            let changed = tokio::time::timeout(limit, listener.receiver.changed());
            changed.await.unwrap().unwrap();
        }

        let signals = dir.path().join("a.db-signals");
        std::fs::remove_dir_all(&signals).unwrap();
        let file = signals.join(super::channel("news").to_string());
        for _ in 0..10 {
            if !file.exists() {
                first
                    .execute("INSERT INTO news VALUES (NULL)", Vec::new())
                    .await
                    .unwrap();
                listener.wait_for_write().await;
            }
        }
        assert!(file.exists(), "the deleted file is not watched again");
    }
}
