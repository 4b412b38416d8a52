//! [`SharedWatch`]: one watch of the store on an application's documents, for all [`Watch`]es in
//! the process.
//!
//! A task reads the events into a log of limited length, from which each reader takes them at its
//! own pace:
//!
//! ```text
//!   store ──► task ──► log  5 6 7 8 9 ──► 10,000 event streams
//!                           ▲     ▲
//!                 slow reader     fastest reader
//! ```
//!
//! - The task waits while the fastest reader has as many unread events as the log can hold. So a
//!   single reader that catches up with a long history gets every event.
//! - A reader that is slower than the others by more than the log gets an error. It starts again
//!   after its last event, and then uses a new shared watch, which begins there.
//!
//! A store that was restored from a backup assigns revisions again, and a watch would miss its
//! events. So after an interruption the task reads the documents' keys as of the last revision that
//! it has seen. If they differ from those that it knows, the watch ends like one whose events were
//! compacted, and its readers read the documents again.
//!
//! [`Watch`]: super::Watch

use std::{
    collections::{BTreeMap, HashMap},
    convert::Infallible,
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use catena_client::{
    Backoff, Error, Kv, Result, WatchResponse,
    follow::{WatchItem, watch_items},
    pb::{EventType, KeyValue, RangeRequest, WatchCreateRequest},
    request,
};
use catena_util::task::spawn;
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use super::{Event, event_log::EventLog};
use crate::{AppName, documents::KeyKind};

/// Timeout for reading the documents' keys.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Pauses before the keys are read again while the store is unavailable.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// The shared watches of a store, by application. Each exists as long as it has readers.
#[derive(Clone, Default)]
pub(super) struct SharedWatches(Arc<Mutex<HashMap<AppName, Weak<SharedWatch>>>>);

/// A watch and its log.
pub(super) struct SharedWatch {
    log: watch::Receiver<EventLog>,
    /// The position of the fastest reader.
    fastest: watch::Sender<u64>,
    _task: AbortOnDropHandle<()>,
}

impl SharedWatches {
    /// The watch that has all events from this revision on, and the position of its first event.
    /// Starts one if there is none.
    pub(super) fn get(
        &self,
        kv: &Arc<dyn Kv>,
        app: &AppName,
        from: i64,
    ) -> (Arc<SharedWatch>, u64) {
        let mut watches = self.0.lock();
        if let Some(current) = watches.get(app).and_then(Weak::upgrade) {
            let first = current.log.borrow().first_from(from);
            if let Some(first) = first {
                return (current, first);
            }
        }
        watches.retain(|_, watch| watch.strong_count() > 0);
        let started = Arc::new(SharedWatch::start(kv.clone(), app, from));
        watches.insert(app.clone(), Arc::downgrade(&started));
        (started, 0)
    }
}

impl SharedWatch {
    fn start(kv: Arc<dyn Kv>, app: &AppName, from: i64) -> Self {
        let (sender, log) = watch::channel(EventLog::new(from));
        let (fastest, fastest_receiver) = watch::channel(0);
        let task = WatchTask {
            kv,
            prefix: app.prefix(KeyKind::Meta),
            log: sender,
            fastest: fastest_receiver,
            // Revision 1 is the empty store, and revision 0 would stand for the current one.
            seen_revision: (from - 1).max(1),
            keys: Keys::new(),
        };

        Self {
            log,
            fastest,
            _task: AbortOnDropHandle::new(spawn(task.run())),
        }
    }

    pub(super) fn log(&self) -> watch::Receiver<EventLog> {
        self.log.clone()
    }

    /// Reports that a reader has read all events before this position.
    pub(super) fn advance(&self, position: u64) {
        self.fastest.send_if_modified(|fastest| {
            let is_faster = position > *fastest;
            *fastest = position.max(*fastest);
            is_faster
        });
    }
}

impl fmt::Debug for SharedWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedWatch").finish_non_exhaustive()
    }
}

/// The task that adds the events of a watch to its log.
struct WatchTask {
    kv: Arc<dyn Kv>,
    prefix: String,
    log: watch::Sender<EventLog>,
    /// The position of the fastest reader.
    fastest: watch::Receiver<u64>,
    /// All events up to this revision have been seen.
    seen_revision: i64,
    /// The documents' keys at that revision.
    keys: Keys,
}

/// Keys, with the revision of their last change.
type Keys = BTreeMap<Vec<u8>, i64>;

impl WatchTask {
    async fn run(mut self) {
        let Err(error) = self.follow().await;
        let is_history_lost =
            error.is_future_revision() || matches!(error, Error::OtherCluster { .. });
        let ended = match is_history_lost {
            true => Error::Compacted { revision: 0 },
            false => error,
        };
        self.log.send_modify(|log| log.ended = Some(ended));
    }

    /// Reads events until the watch ends.
    async fn follow(&mut self) -> Result<Infallible> {
        let watcher = self
            .kv
            .watch(WatchCreateRequest {
                start_revision: self.seen_revision + 1,
                // With progress, the last revision that was seen is a recent one, so that it is
                // not compacted when the history is checked.
                progress_notify: true,
                ..request::watch_prefix(self.prefix.clone())
            })
            .await?;

        let mut items = watch_items(watcher);
        self.keys = self.read_keys().await?;
        self.log.send_modify(|log| log.is_open = true);

        loop {
            match items.next().await.ok_or(Error::Closed)? {
                WatchItem::Resumed => self.check_history().await?,
                WatchItem::Response(response) => self.apply(&response).await,
                WatchItem::Ended(error) => return Err(error),
            }
        }
    }

    async fn apply(&mut self, response: &WatchResponse) {
        let mut events = Vec::new();
        let mut seen_revision = response.header.revision;
        for event in &response.events {
            let Some(kv) = event.kv().map(|kv| kv.view()) else {
                continue;
            };
            seen_revision = kv.mod_revision;

            let meta = match event.kind() {
                EventType::Put => {
                    self.keys.insert(kv.key.to_vec(), kv.mod_revision);
                    serde_json::from_slice(&kv.value).ok().map(Some)
                }
                EventType::Delete => {
                    self.keys.remove(&*kv.key);
                    Some(None)
                }
            };

            let doc = kv.key.get(self.prefix.len()..).map(std::str::from_utf8);
            // Keys and values that cannot be parsed are left out.
            if let (Some(meta), Some(Ok(doc))) = (meta, doc) {
                events.push(Event {
                    revision: kv.mod_revision,
                    doc: doc.to_owned(),
                    meta,
                });
            }
        }

        self.seen_revision = seen_revision.max(self.seen_revision);
        if !events.is_empty() {
            self.push(events).await;
        }
    }

    /// Waits until the fastest reader has fewer unread events than the log can hold, then adds the
    /// events to the log.
    async fn push(&mut self, events: Vec<Event>) {
        let log = &self.log;
        let has_capacity = |fastest: &u64| log.borrow().has_capacity_for(*fastest);
        let fastest = self.fastest.wait_for(has_capacity).await;
        // Without readers, this task is about to be cancelled.
        if let Ok(fastest) = fastest.map(|fastest| *fastest) {
            log.send_modify(|log| log.push(events, fastest));
        }
    }

    /// Checks that the store still has the history that this task has followed.
    async fn check_history(&self) -> Result<()> {
        let mut backoff = BACKOFF;
        loop {
            match self.read_keys().await {
                Ok(keys) if keys == self.keys => return Ok(()),
                Ok(_other_history) => return Err(Error::Compacted { revision: 0 }),
                Err(error) if error.is_transient() => {
                    debug!(%error, "cannot compare configuration documents with the store, retrying");
                    let pause = backoff.pause(&mut rand::rng());
                    sleep(pause).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the documents' keys as of the last revision that this task has seen.
    async fn read_keys(&self) -> Result<Keys> {
        let range = self.kv.range(RangeRequest {
            keys_only: true,
            revision: self.seen_revision,
            ..request::get_prefix(self.prefix.clone())
        });
        let response = timeout(READ_TIMEOUT, range).await;
        let response = response.unwrap_or(Err(Error::Deadline))?;
        let keys = response.kvs.iter().map(KeyValue::view);
        Ok(keys.map(|kv| (kv.key.to_vec(), kv.mod_revision)).collect())
    }
}
