//! [`Watcher`]: gets the signals of other processes from inotify.

use std::{
    collections::HashMap,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use rustix::fs::inotify::{self, CreateFlags, Reader, WatchFlags};
use tokio::{io::unix::AsyncFd, sync::Notify, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use super::signals::{Channels, POLL_WITH_SIGNALS, touch};

/// Passes on the signals of other processes.
#[derive(Debug)]
pub(super) struct Watcher {
    directory: PathBuf,
    events: Arc<AsyncFd<OwnedFd>>,
    /// The channel of each watch descriptor.
    watched: Arc<Mutex<HashMap<i32, usize>>>,
    _task: AbortOnDropHandle<()>,
}

impl Watcher {
    /// `None` if the user's limit of inotify instances is reached.
    pub(super) fn start(directory: &Path, wal: PathBuf, channels: Channels) -> Option<Self> {
        let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
        #[expect(
            deprecated,
            reason = "the replacement is unsafe code, and `OwnedFd` meets its condition"
        )]
        let events = Arc::new(AsyncFd::new(events).ok()?);
        let watched: Arc<Mutex<HashMap<i32, usize>>> = Arc::default();
        let (source, known) = (events.clone(), watched.clone());
        let task = tokio::spawn(async move {
            let written = Notify::new();
            tokio::join!(
                read_events(&source, &known, &channels, &written),
                report_writes(&source, &wal, &channels, &written)
            );
        });
        Some(Self {
            directory: directory.to_owned(),
            events,
            watched,
            _task: AbortOnDropHandle::new(task),
        })
    }

    /// Returns whether the signals of a channel are passed on from now on.
    pub(super) fn watch(&self, channel: usize) -> bool {
        let file = self.directory.join(channel.to_string());
        if !file.exists() {
            touch(&file);
        }
        let mut watched = self.watched.lock().unwrap_or_else(PoisonError::into_inner);
        let added = inotify::add_watch(self.events.get_ref(), file, WatchFlags::CLOSE_WRITE);
        added
            .map(|descriptor| watched.insert(descriptor, channel))
            .is_ok()
    }
}

async fn read_events(
    events: &AsyncFd<OwnedFd>,
    watched: &Mutex<HashMap<i32, usize>>,
    channels: &Channels,
    written: &Notify,
) {
    let mut buffer = [std::mem::MaybeUninit::uninit(); 1024];
    while let Ok(mut ready) = events.readable().await {
        let watched = watched.lock().unwrap_or_else(PoisonError::into_inner);
        let mut reader = Reader::new(events.get_ref(), &mut buffer);
        while let Ok(event) = reader.next() {
            match watched.get(&event.wd()) {
                Some(&channel) => channels[channel].send_replace(()),
                None => written.notify_one(),
            }
        }
        ready.clear_ready();
    }
}

/// Wakes all listeners a second after a write to the WAL. If the WAL cannot be watched, it wakes them every second.
async fn report_writes(
    events: &AsyncFd<OwnedFd>,
    wal: &Path,
    channels: &Channels,
    written: &Notify,
) {
    loop {
        let flags = WatchFlags::MODIFY | WatchFlags::ONESHOT;
        let is_watched = inotify::add_watch(events.get_ref(), wal, flags).is_ok();
        channels.iter().for_each(|channel| channel.send_replace(()));
        if is_watched {
            written.notified().await;
        }
        sleep(POLL_WITH_SIGNALS).await;
    }
}
