//! [`Signals`] and [`Listener`].

use std::{
    fs::OpenOptions,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout},
};

use super::watcher::Watcher;
use crate::{Database, Transaction, murmur2};

/// Names are hashed to this many channels. A collision only wakes a task without need.
const CHANNELS: u32 = 251;

/// The shortest time between two wake-ups of a listener. Work that arrives meanwhile shares one
/// commit.
const PACE: Duration = Duration::from_millis(20);

/// The longest pause of a listener that gets the signals of other processes. A process can die
/// between its commit and its signal.
const POLL_WITH_SIGNALS: Duration = Duration::from_secs(1);

/// The longest pause of other listeners.
const POLL_WITHOUT_SIGNALS: Duration = Duration::from_millis(200);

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
        let directory = file.and_then(|file| {
            let mut directory = file.canonicalize().ok()?.into_os_string();
            directory.push("-signals");
            let created = catena_util::private::create_dir_all(directory.as_ref());
            created.ok().map(|()| PathBuf::from(directory))
        });
        let watcher = directory
            .as_deref()
            .and_then(|directory| Watcher::start(directory, channels.clone()))
            .map(Arc::new);
        Self {
            channels,
            directory,
            watcher,
        }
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
            woken: Instant::now(),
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
    woken: Instant,
    last_work: Instant,
}

impl Listener {
    /// Waits for a signal, or at most a second. `has_found_work` tells whether the caller's last query
    /// found work. A listener that gets no signals from other processes polls more often after recent work.
    pub async fn wait(&mut self, has_found_work: bool) {
        if has_found_work {
            self.last_work = Instant::now();
        }
        sleep_until(self.woken + PACE).await;
        if let Some((watcher, channel)) = self.unwatched.take() {
            self.hears_other_processes = watcher.watch(channel);
            // Another process may have committed since the caller's last query.
            return;
        }
        let pause = match self.hears_other_processes {
            true => POLL_WITH_SIGNALS,
            false => (self.last_work.elapsed() / 8).min(POLL_WITHOUT_SIGNALS),
        };
        let _polls_otherwise = timeout(pause, self.receiver.changed()).await;
        self.woken = Instant::now();
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use crate::{Database, Tables};

    #[tokio::test]
    async fn a_commit_reaches_other_users_of_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("a.db").display());
        let tables = Tables::new("test", &[]);
        let first = Database::connect(&url, &tables).await.unwrap();
        let second = Database::connect(&url, &tables).await.unwrap();
        let mut listener = second.listen("news");
        listener.wait(false).await;
        let mut tx = first.begin().await.unwrap();
        tx.signal("news");
        assert!(!listener.receiver.has_changed().unwrap());
        tx.commit().await.unwrap();
        let limit = std::time::Duration::from_secs(60);
        let changed = tokio::time::timeout(limit, listener.receiver.changed());
        changed.await.unwrap().unwrap();
    }
}
