//! Wakes the tasks that wait for a commit.
//!
//! Within a process, a signal is a channel. With SQLite on Linux, it also reaches other processes: it
//! opens and closes a file in the directory `DATABASE-signals`, which inotify reports. Otherwise,
//! other processes notice a commit by polling.

use std::{
    fs::{DirBuilder, OpenOptions},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout},
};
use tokio_util::task::AbortOnDropHandle;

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

type Channels = Arc<[watch::Sender<()>]>;

/// The signals of one database.
#[derive(Debug)]
pub(crate) struct Signals {
    channels: Channels,
    directory: Option<PathBuf>,
    /// Passes on the signals of other processes.
    watcher: Option<AbortOnDropHandle<()>>,
}

impl Signals {
    /// `file` is the database, if it is SQLite.
    pub(crate) fn new(file: Option<&Path>) -> Self {
        let channels: Channels = (0..CHANNELS).map(|_| watch::Sender::new(())).collect();
        let directory = file.and_then(|file| {
            let mut directory = file.canonicalize().ok()?.into_os_string();
            directory.push("-signals");
            let created = DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&directory);
            created.ok().map(|()| PathBuf::from(directory))
        });
        let watcher = directory
            .as_deref()
            .and_then(|directory| watch_directory(directory, channels.clone()));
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

impl Database {
    /// Wakes the [listeners](Self::listen) for this name.
    pub fn signal(&self, name: &str) {
        let (signals, channel) = (self.signals(), channel(name));
        signals.channels[channel].send_replace(());
        if let Some(directory) = &signals.directory {
            let file = directory.join(channel.to_string());
            let _listeners_also_poll = OpenOptions::new().append(true).create(true).open(file);
        }
    }

    /// Listens for the signals with this name, from now on.
    pub fn listen(&self, name: &str) -> Listener {
        let signals = self.signals();
        Listener {
            receiver: signals.channels[channel(name)].subscribe(),
            hears_other_processes: signals.watcher.is_some(),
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
        let pause = match self.hears_other_processes {
            true => POLL_WITH_SIGNALS,
            false => (self.last_work.elapsed() / 8).min(POLL_WITHOUT_SIGNALS),
        };
        let _polls_otherwise = timeout(pause, self.receiver.changed()).await;
        self.woken = Instant::now();
    }
}

/// `None` if the user's limit of inotify instances is reached.
#[cfg(target_os = "linux")]
fn watch_directory(directory: &Path, channels: Channels) -> Option<AbortOnDropHandle<()>> {
    use rustix::fs::inotify::{self, CreateFlags, Reader, WatchFlags};

    let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
    inotify::add_watch(&events, directory, WatchFlags::CLOSE_WRITE).ok()?;
    #[expect(
        deprecated,
        reason = "the replacement is unsafe code, and `OwnedFd` meets its condition"
    )]
    let events = tokio::io::unix::AsyncFd::new(events).ok()?;
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        let mut buffer = [std::mem::MaybeUninit::uninit(); 1024];
        while let Ok(mut ready) = events.readable().await {
            let mut reader = Reader::new(events.get_ref(), &mut buffer);
            while let Ok(event) = reader.next() {
                let name = event.file_name().and_then(|name| name.to_str().ok());
                if let Some(channel) =
                    name.and_then(|name| channels.get(name.parse::<usize>().ok()?))
                {
                    channel.send_replace(());
                }
            }
            ready.clear_ready();
        }
    })))
}

#[cfg(not(target_os = "linux"))]
fn watch_directory(_directory: &Path, _channels: Channels) -> Option<AbortOnDropHandle<()>> {
    None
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
        let mut tx = first.begin().await.unwrap();
        tx.signal("news");
        assert!(!listener.receiver.has_changed().unwrap());
        tx.commit().await.unwrap();
        let limit = std::time::Duration::from_secs(60);
        let changed = tokio::time::timeout(limit, listener.receiver.changed());
        changed.await.unwrap().unwrap();
    }
}
