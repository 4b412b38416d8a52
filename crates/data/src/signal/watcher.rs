//! [`Watcher`]: gets the signals of other processes from inotify.

use std::{
    collections::HashMap,
    fs::DirBuilder,
    os::{fd::OwnedFd, unix::fs::DirBuilderExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use catena_util::task::spawn;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use tokio::{io::unix::AsyncFd, sync::Notify, time::sleep};
use tokio_util::task::AbortOnDropHandle;

use super::signals::{Channels, POLL_WITH_SIGNALS, touch};

/// Passes on the signals of other processes.
#[derive(Debug)]
pub(super) struct Watcher {
    watches: Arc<Watches>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Debug)]
struct Watches {
    directory: PathBuf,
    events: AsyncFd<OwnedFd>,
    /// The channel of each watch descriptor.
    watched: Mutex<HashMap<i32, usize>>,
    /// The channels whose files someone has deleted.
    lost: Mutex<Vec<usize>>,
}

impl Watcher {
    /// `None` if the user's limit of inotify instances is reached.
    pub(super) fn start(directory: &Path, wal: PathBuf, channels: Channels) -> Option<Self> {
        let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
        #[expect(
            deprecated,
            reason = "the replacement is unsafe code, and `OwnedFd` meets its condition"
        )]
        let events = AsyncFd::new(events).ok()?;
        let watches = Arc::new(Watches {
            directory: directory.to_owned(),
            events,
            watched: Mutex::default(),
            lost: Mutex::default(),
        });

        let shared = watches.clone();
        let task = spawn(async move {
            let written = Notify::new();
            tokio::join!(
                shared.read_events(&channels, &written),
                shared.report_writes(&wal, &channels, &written)
            );
        });
        Some(Self {
            watches,
            _task: AbortOnDropHandle::new(task),
        })
    }

    /// Returns whether the signals of a channel are passed on from now on.
    pub(super) fn watch(&self, channel: usize) -> bool {
        self.watches.add(channel)
    }
}

impl Watches {
    fn add(&self, channel: usize) -> bool {
        let file = self.directory.join(channel.to_string());
        if !file.exists() {
            let _exists = DirBuilder::new().mode(0o700).create(&self.directory);
            touch(&file);
        }
        let mut watched = lock(&self.watched);
        let added = inotify::add_watch(self.events.get_ref(), file, WatchFlags::CLOSE_WRITE);
        added
            .map(|descriptor| watched.insert(descriptor, channel))
            .is_ok()
    }

    async fn read_events(&self, channels: &Channels, written: &Notify) {
        let mut buffer = [std::mem::MaybeUninit::uninit(); 1024];
        while let Ok(mut ready) = self.events.readable().await {
            let mut watched = lock(&self.watched);
            let mut reader = Reader::new(self.events.get_ref(), &mut buffer);
            while let Ok(event) = reader.next() {
                match watched.get(&event.wd()) {
                    Some(_) if event.events().contains(ReadFlags::IGNORED) => {
                        lock(&self.lost).extend(watched.remove(&event.wd()));
                    }
                    Some(&channel) => channels[channel].send_replace(()),
                    None => written.notify_one(),
                }
            }
            ready.clear_ready();
        }
    }

    /// Wakes all listeners a second after a write to the WAL. If the WAL cannot be watched, it wakes them every second.
    async fn report_writes(&self, wal: &Path, channels: &Channels, written: &Notify) {
        loop {
            let flags = WatchFlags::MODIFY | WatchFlags::ONESHOT;
            let is_watched = inotify::add_watch(self.events.get_ref(), wal, flags).is_ok();
            let mut lost = std::mem::take(&mut *lock(&self.lost));
            lost.retain(|channel| !is_watched || !self.add(*channel));
            lock(&self.lost).append(&mut lost);
            channels.iter().for_each(|channel| channel.send_replace(()));
            if is_watched {
                written.notified().await;
            }
            sleep(POLL_WITH_SIGNALS).await;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
