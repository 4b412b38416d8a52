//! [`Room`]: what a process keeps of a room while it has clients there.
//!
//! A task watches the room's messages and adds them to the [`RoomLog`]. After each interruption of
//! the watch it reads the missing messages from the store, so that the log continues without a gap.
//!
//! A store that was restored from a backup assigns revisions again. So after an interruption the
//! task also looks for the last message that both the log and the store have, and continues there.

use std::{
    collections::HashMap,
    convert::Infallible,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use catena_api::example::Message;
use catena_client::{
    Backoff, Error, Kv, Result, Watcher,
    follow::{Follower, async_trait, follow},
    pb::Event,
};
use catena_util::task::spawn;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, warn};

use super::{
    ChatMetrics, ChatOptions,
    metrics::GaugeGuard,
    room_log::RoomLog,
    room_store::{Page, RENEWAL_INTERVAL, RoomStore, STORE_TIMEOUT, to_seq},
};

/// Pauses before the watch is opened again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Old messages are deleted after this many new ones of a process.
const TRIM_INTERVAL: u64 = 100;

/// The rooms that have clients in this process.
pub(super) struct Rooms {
    kv: Arc<dyn Kv>,
    namespace: String,
    metrics: ChatMetrics,
    open: Arc<OpenRooms>,
}

type OpenRooms = Mutex<HashMap<String, Weak<Room>>>;

/// A room with clients in this process. It exists as long as one of them.
pub(super) struct Room {
    store: Arc<RoomStore>,
    log: watch::Receiver<RoomLog>,
    /// The number of messages that this process has added.
    added: AtomicU64,
    /// All open rooms of the process. This room removes itself when it is dropped.
    open: Arc<OpenRooms>,
    _gauge_guard: GaugeGuard,
    _task: AbortOnDropHandle<()>,
}

impl Rooms {
    pub(super) fn new(options: &ChatOptions) -> Self {
        Self {
            kv: options.kv.clone(),
            namespace: options.namespace.clone(),
            metrics: options.metrics.clone(),
            open: Arc::default(),
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.open.lock().is_empty()
    }

    /// The room with this name. Starts its watch if this process has no clients there yet.
    pub(super) fn get(&self, name: &str) -> Arc<Room> {
        let mut open = self.open.lock();
        if let Some(room) = open.get(name).and_then(Weak::upgrade) {
            return room;
        }

        let store = Arc::new(RoomStore::new(self.kv.clone(), &self.namespace, name));
        let (sender, log) = watch::channel(RoomLog::default());
        let task = WatchTask {
            store: store.clone(),
            log: sender,
        };
        let room = Arc::new(Room {
            store,
            log,
            added: AtomicU64::new(0),
            open: self.open.clone(),
            _gauge_guard: GaugeGuard::new(&self.metrics.rooms),
            _task: AbortOnDropHandle::new(spawn(task.run())),
        });

        open.insert(name.to_owned(), Arc::downgrade(&room));
        room
    }
}

impl Room {
    pub(super) fn log(&self) -> watch::Receiver<RoomLog> {
        self.log.clone()
    }

    /// Waits until the watch has begun, so that no message after that is missed.
    pub(super) async fn wait_until_open(&self) -> Result<()> {
        let mut log = self.log();
        match timeout(STORE_TIMEOUT, log.wait_for(RoomLog::is_open)).await {
            Ok(Ok(_opened)) => Ok(()),
            Ok(Err(_ended)) => Err(Error::Closed),
            Err(_elapsed) => Err(Error::Deadline),
        }
    }

    pub(super) fn name(&self) -> &str {
        self.store.room()
    }

    /// Adds a message, unless the room has a message of this sender with this id. Returns the `seq`
    /// of the message that the room has; `None` if that message has another text.
    pub(super) async fn add(&self, message: Message) -> Result<Option<u64>> {
        self.store.add(message).await
    }

    /// Reads messages after this `seq` from the store.
    pub(super) async fn read_after(&self, seq: u64) -> Result<Page> {
        self.store.read_after(seq).await
    }

    /// Deletes old messages, if it is time to do so. Call it after each added message.
    pub(super) async fn trim_sometimes(&self) {
        let added = self.added.fetch_add(1, Ordering::Relaxed);
        if added.is_multiple_of(TRIM_INTERVAL)
            && let Err(error) = self.store.trim().await
        {
            debug!(%error, "cannot delete old chat messages, trying again later");
        }
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let mut open = self.open.lock();
        // A new room may have taken the place of this one.
        let name = self.name();
        if open.get(name).is_some_and(|room| room.strong_count() == 0) {
            open.remove(name);
        }
    }
}

/// The task that fills the log.
struct WatchTask {
    store: Arc<RoomStore>,
    log: watch::Sender<RoomLog>,
}

#[async_trait]
impl Follower for WatchTask {
    async fn start(&mut self) -> Result<Watcher> {
        let watcher = self.store.watch().await?;
        // Clients enter when the log is open. From then on, the room must not be deleted.
        self.store.renew_lease().await?;
        if self.log.borrow().is_open() {
            self.catch_up().await?;
        } else {
            let start = to_seq(watcher.created().revision);
            self.log.send_modify(|log| log.open(start));
        }
        Ok(watcher)
    }

    async fn apply(&mut self, events: Vec<Event>) -> Result<()> {
        let kvs = events.iter().filter_map(Event::kv);
        self.push(kvs.filter_map(|kv| self.store.decode(&kv)));
        Ok(())
    }

    fn report(&mut self, error: &Error) {
        let room = self.store.room();
        match error.is_transient() {
            true => debug!(%error, room, "chat room interrupted, watching again"),
            false => warn!(%error, room, "cannot watch a chat room, trying again"),
        }
    }

    fn background(&self) -> BoxFuture<'static, Result<Infallible>> {
        let store = self.store.clone();
        Box::pin(async move {
            loop {
                sleep(RENEWAL_INTERVAL).await;
                store.renew_lease().await?;
            }
        })
    }
}

impl WatchTask {
    async fn run(mut self) {
        follow(&mut self, BACKOFF).await;
    }

    /// Adds the messages that were sent during an interruption.
    async fn catch_up(&self) -> Result<()> {
        let mut seq = self.last_common().await?;
        // Even if the backup has all messages, readers can be at a later revision than the store: a
        // reader that finds no further messages continues after the store's current revision.
        let has_gone_back = self.store.has_gone_back().await?;
        if has_gone_back || seq < self.log.borrow().last_seq() {
            self.log.send_modify(|log| log.restore(seq));
        }

        loop {
            let page = self.store.read_after(seq).await?;
            if page.trimmed > seq {
                self.log.send_modify(|log| log.skip_to(page.trimmed));
            }
            self.push(page.messages);
            if page.is_last {
                return Ok(());
            }
            seq = page.end;
        }
    }

    /// The `seq` of the last message that both the log and the store have. If the store was not
    /// restored, this is the last message of the log.
    async fn last_common(&self) -> Result<u64> {
        let (known, last_seq) = {
            let log = self.log.borrow();
            (log.messages().clone(), log.last_seq())
        };
        let page = self.store.read_after(last_seq).await?;
        if known.is_empty() {
            return Ok(last_seq.min(page.end));
        }
        // If the store has deleted all messages of the log, there is nothing to compare.
        if page.trimmed >= last_seq {
            return Ok(last_seq);
        }

        for message in known.iter().rev() {
            if self.store.contains(message).await? {
                return Ok(message.seq);
            }
        }
        Ok(0)
    }

    fn push(&self, messages: impl IntoIterator<Item = Message>) {
        let mut messages = messages.into_iter().peekable();
        if messages.peek().is_some() {
            self.log
                .send_modify(|log| messages.for_each(|message| log.push(message)));
        }
    }
}
