//! [`StoreWatcher`]: follows the configuration documents in the store.
//!
//! It reads all documents at one revision and then watches from the next. If a watch cannot
//! continue, for example because its revision was compacted, it reads everything again and reports
//! the difference.
//!
//! **Consistency.** One transaction can change several documents, also of several applications. It
//! becomes one update, so a process never sees a part of it. Each application has a watch of its own,
//! because a service may read only its own prefixes. So an event waits until the other watches have
//! reached its revision: see [`EventQueue`].
//!
//! Metadata is not watched, but read *as of the event's revision*. Each version is seen once,
//! complete, however late it is processed. For example, while version 3 is being read, version 4 may
//! be published: the read at version 3's revision still returns version 3. Each key is read with a
//! separate request, because a read-only transaction that its client cancels crashes etcd before
//! 3.5.5. A document that another program wrote has no matching metadata, and therefore no version.
//!
//! **Failures.** A watch survives lost connections and members ([`catena_client::Watcher`]). A
//! store that was restored from a backup may be at an earlier revision than the watches: then it
//! sends neither events nor errors. So after [`IDLE_TIMEOUT`] without an event, the watcher checks
//! that the store still has the revision and the publications that it knows.

use std::{sync::Arc, time::Duration};

use catena_client::{
    Backoff, Kv, Watcher, cadence, pb,
    pb::{EventType, KeyValueView, WatchCreateRequest},
    request,
};
use catena_util::task::try_join_all;
use futures_util::{StreamExt, stream::SelectAll};
use tokio::{sync::mpsc, time::sleep};
use tracing::{debug, info};

use super::{
    Histories, Scope, Source, SourceUpdate, StorePosition, StoreUpdate,
    event_queue::{Event, EventQueue},
    history::{ignore_permanent, read_pruned},
    stored_documents::{ParsedKey, StoredDocuments},
};
use crate::documents::{Document, KeyKind};

/// The keys that are read for each application. Documents come before their metadata.
const READ_KINDS: [KeyKind; 3] = [KeyKind::Document, KeyKind::Meta, KeyKind::Gray];

/// The keys that are watched for each application.
const WATCHED_KINDS: [KeyKind; 2] = [KeyKind::Document, KeyKind::Gray];

/// The most documents whose metadata or history is read concurrently.
const CONCURRENT_READS_MAX: usize = 16;

/// The longest time without an event after which the store's history is checked.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Pauses between attempts after a failure.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Follows the documents of a scope.
pub(crate) struct StoreWatcher {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) scope: Scope,
    pub(crate) stored: StoredDocuments,
    /// The next revision of each watch, in the order of [`keys`](Self::keys) of [`WATCHED_KINDS`].
    /// Empty if everything must be read first.
    pub(crate) next_revisions: Vec<i64>,
}

/// Why following ended.
enum Interruption {
    /// The receiver of updates was dropped.
    ReceiverDropped,
    /// The store failed.
    Store(catena_client::Error),
    /// The watches cannot continue; everything must be read again.
    Resync,
}

impl From<catena_client::Error> for Interruption {
    fn from(error: catena_client::Error) -> Self {
        Self::Store(error)
    }
}

type Result<T> = std::result::Result<T, Interruption>;

/// The index of a watch, and its next response.
type WatchItem = (usize, catena_client::Result<catena_client::WatchResponse>);

impl StoreWatcher {
    /// Sends an update for each change until the receiver is dropped.
    pub(crate) async fn run(mut self, updates: mpsc::Sender<SourceUpdate>) {
        let mut backoff = BACKOFF;
        loop {
            let position = self.stored.position;
            let ended = self.follow(&updates).await;
            if self.stored.position != position {
                backoff.reset();
            }

            match ended {
                Ok(()) | Err(Interruption::ReceiverDropped) => return,
                Err(Interruption::Resync) => {
                    debug!("reading the configuration in the store again");
                }
                Err(Interruption::Store(error)) => {
                    debug!(%error, "cannot read the configuration from the store");
                    let unavailable = SourceUpdate::Unavailable(Source::Store, error.into());
                    if updates.send(unavailable).await.is_err() {
                        return;
                    }
                }
            }

            tokio::select! {
                () = sleep(backoff.pause(&mut rand::rng())) => {}
                () = updates.closed() => return,
            }
        }
    }

    /// Reads everything if necessary, then sends changes until a watch ends.
    async fn follow(&mut self, updates: &mpsc::Sender<SourceUpdate>) -> Result<()> {
        if self.next_revisions.is_empty() {
            let histories = self.read_all().await?;
            self.send_documents(updates, Some(histories)).await?;
        }

        let mut watches = self.watch().await?;
        // Sent even if nothing has changed: it tells the receiver that the store is reachable.
        self.send_documents(updates, None).await?;

        let mut queue = EventQueue::new(&self.next_revisions);
        loop {
            let (index, response) = tokio::select! {
                next = watches.next() => next.ok_or(Interruption::Resync)?,
                () = cadence::pause(IDLE_TIMEOUT) => {
                    self.check_history().await?;
                    if !queue.is_empty() {
                        // A watch has not delivered a change that the store has.
                        self.next_revisions.clear();
                        return Err(Interruption::Resync);
                    }
                    continue;
                }
                () = updates.closed() => return Err(Interruption::ReceiverDropped),
            };
            let response = response.map_err(|error| self.interrupted_by(error))?;
            queue.push(index, &response);
            self.apply_queued(&mut queue, updates).await?;
        }
    }

    /// After a transient error the watches continue where they were; after any other error
    /// everything is read again.
    fn interrupted_by(&mut self, error: catena_client::Error) -> Interruption {
        if error.is_transient() || error == catena_client::Error::Closed {
            return Interruption::Store(error);
        }
        self.next_revisions.clear();
        match error.is_compacted() {
            true => Interruption::Resync,
            false => Interruption::Store(error),
        }
    }

    async fn send_documents(
        &self,
        updates: &mpsc::Sender<SourceUpdate>,
        histories: Option<Histories>,
    ) -> Result<()> {
        let update = StoreUpdate {
            documents: self.stored.documents(&self.scope),
            replaced: self.stored.replaced(&self.scope),
            position: self.stored.position,
            histories,
        };
        let sent = updates.send(SourceUpdate::Store(update)).await;
        sent.map_err(|_dropped| Interruption::ReceiverDropped)
    }

    /// Reads all keys of the scope. Returns the histories of the documents.
    async fn read_all(&mut self) -> Result<Histories> {
        let read = read_with_histories(&*self.kv, &self.scope, &READ_KINDS).await;
        let (mut stored, histories) = read.map_err(|error| self.interrupted_by(error))?;
        let position = stored.position;

        if self.stored.is_lost_in(&stored) {
            info!("the store has lost configuration documents; this process keeps using them");
            stored.keep_lost(&self.scope, self.stored.documents(&self.scope));
        } else {
            // Documents that were lost earlier stay in use until the store changes them.
            stored.carry_over_lost(&self.scope, std::mem::take(&mut self.stored));
        }

        self.stored = stored;
        self.next_revisions = vec![position.revision + 1; self.keys(&WATCHED_KINDS).count()];
        Ok(histories)
    }

    async fn watch(
        &mut self,
    ) -> Result<SelectAll<impl futures_util::Stream<Item = WatchItem> + Unpin + use<>>> {
        let mut opening = Vec::new();
        for (index, (app, kind)) in self.keys(&WATCHED_KINDS).enumerate() {
            let request = WatchCreateRequest {
                start_revision: self.next_revisions[index],
                ..request::watch_prefix(self.prefix(app, kind))
            };
            opening.push(self.kv.watch(request));
        }
        let opened = try_join_all(opening).await;
        let watchers: Vec<Watcher> = opened.map_err(|error| self.interrupted_by(error))?;

        let mut watches = SelectAll::new();
        for (index, watcher) in watchers.into_iter().enumerate() {
            let now = StorePosition::of(watcher.created());
            if self.stored.position.is_lost_in(now) {
                self.next_revisions.clear();
                return Err(Interruption::Resync);
            }
            watches.push(watcher.map(move |response| (index, response)));
        }
        Ok(watches)
    }

    /// Applies the queued events, as far as all watches of documents have reached their revisions.
    async fn apply_queued(
        &mut self,
        queue: &mut EventQueue,
        updates: &mpsc::Sender<SourceUpdate>,
    ) -> Result<()> {
        let watched: Vec<_> = self.keys(&WATCHED_KINDS).collect();
        let of_documents: Vec<_> = (0..watched.len())
            .filter(|watch| watched[*watch].1 == KeyKind::Document)
            .collect();

        loop {
            for &watch in &of_documents {
                if let Some(revision) = queue.waits_for(watch)
                    && self
                        .is_unchanged(watched[watch].0, queue.next_revision(watch), revision)
                        .await?
                {
                    queue.skip_to(watch, revision);
                }
            }

            let events = queue.take_complete(&of_documents);
            self.apply_events(&watched, &events, updates).await?;
            // Only advanced when the events have been applied, so that a failure loses none.
            self.next_revisions = queue.resume_revisions();
            if events.is_empty() || queue.is_empty() {
                return Ok(());
            }
        }
    }

    /// Whether the known documents of an application, which lack the changes from `first` on, are also those
    /// at the revision `last`.
    async fn is_unchanged(&mut self, app: usize, first: i64, last: i64) -> Result<bool> {
        let prefix = self.prefix(app, KeyKind::Document);
        let listing = self.kv.range(pb::RangeRequest {
            revision: last,
            keys_only: true,
            ..request::get_prefix(prefix.clone())
        });
        let listing = listing.await;
        let listing = listing.map_err(|error| self.interrupted_by(error))?;

        let mut keys: Vec<_> = listing.kvs.iter().map(pb::KeyValue::view).collect();
        keys.retain(|kv| key_suffix(kv, prefix.len()).is_some());
        Ok(keys.len() == self.stored.count(app) && keys.iter().all(|kv| kv.mod_revision < first))
    }

    /// Sends one update for each revision, so that every version is seen. `watched` has the application and
    /// the kind of keys of each watch.
    async fn apply_events(
        &mut self,
        watched: &[(usize, KeyKind)],
        events: &[Event],
        updates: &mpsc::Sender<SourceUpdate>,
    ) -> Result<()> {
        let mut metas = self.read_metas(watched, events).await?.into_iter();
        for transaction in events.chunk_by(|a, b| a.revision() == b.revision()) {
            for (event, meta) in transaction.iter().zip(&mut metas) {
                self.apply_event(watched[event.watch], event, meta.as_ref());
            }
            self.send_documents(updates, None).await?;
        }
        Ok(())
    }

    fn apply_event(
        &mut self,
        (app, kind): (usize, KeyKind),
        event: &Event,
        meta: Option<&KeyValueView>,
    ) {
        let Some(suffix) = key_suffix(&event.kv, self.prefix(app, kind).len()) else {
            return;
        };

        let key = ParsedKey { app, kind, suffix };
        match (event.kind, kind) {
            (EventType::Delete, _) => self.stored.remove(&key, event.revision()),
            (EventType::Put, KeyKind::Document) => {
                self.stored.insert_document(app, suffix, &event.kv, meta);
            }
            (EventType::Put, _) => self.stored.insert(&key, &event.kv),
        }

        self.stored.forget_lost(&self.scope, &key);
        let position = &mut self.stored.position;
        position.revision = position.revision.max(event.revision());
    }

    /// For each event that writes a document, its metadata as of the event's revision.
    async fn read_metas(
        &mut self,
        watched: &[(usize, KeyKind)],
        events: &[Event],
    ) -> Result<Vec<Option<KeyValueView>>> {
        let mut metas = Vec::new();
        for chunk in events.chunks(CONCURRENT_READS_MAX) {
            let reads = chunk.iter().map(|event| {
                let request = self.meta_request(watched[event.watch], event);
                let kv = self.kv.clone();
                async move {
                    let Some(request) = request else {
                        return catena_client::Result::Ok(None);
                    };
                    Ok(kv.range(request).await?.kvs.first().map(pb::KeyValue::view))
                }
            });
            let reads: Vec<_> = reads.collect();
            let read = try_join_all(reads).await;
            metas.extend(read.map_err(|error| self.interrupted_by(error))?);
        }
        Ok(metas)
    }

    fn meta_request(
        &self,
        (app, kind): (usize, KeyKind),
        event: &Event,
    ) -> Option<pb::RangeRequest> {
        if (event.kind, kind) != (EventType::Put, KeyKind::Document) {
            return None;
        }
        let doc = key_suffix(&event.kv, self.prefix(app, kind).len())?;
        Some(pb::RangeRequest {
            revision: event.revision(),
            ..request::get(format!("{}{doc}", self.prefix(app, KeyKind::Meta)))
        })
    }

    /// Checks that the store still has the history that this process knows.
    async fn check_history(&mut self) -> Result<()> {
        for app in 0..self.scope.apps.len() {
            let prefix = self.prefix(app, KeyKind::Meta);
            let response = self.kv.range(request::get_prefix(prefix.clone())).await?;
            let now = StorePosition::of(&response.header.unwrap_or_default());
            let has_diverged = response.kvs.iter().any(|kv| {
                let kv = kv.view();
                let doc = key_suffix(&kv, prefix.len());
                doc.is_some_and(|doc| self.stored.has_diverged(app, doc, &kv))
            });
            if has_diverged || self.stored.position.is_lost_in(now) {
                self.next_revisions.clear();
                return Err(Interruption::Resync);
            }
        }
        Ok(())
    }

    /// Each application of the scope, by its index, with each of these kinds of keys.
    fn keys<'a>(&self, kinds: &'a [KeyKind]) -> impl Iterator<Item = (usize, KeyKind)> + use<'a> {
        let apps = 0..self.scope.apps.len();
        apps.flat_map(move |app| kinds.iter().map(move |kind| (app, *kind)))
    }

    fn prefix(&self, app: usize, kind: KeyKind) -> String {
        self.scope
            .apps
            .get(app)
            .map(|(_, app)| app.prefix(kind))
            .unwrap_or_default()
    }
}

/// What [`read_published`] reads.
#[derive(Clone, Copy)]
pub(crate) enum Reading {
    Current,
    WithHistories,
}

/// Reads the documents of a scope without their gray rules. Also returns the revision at which they were
/// read.
pub(crate) async fn read_published(
    kv: &dyn Kv,
    scope: &Scope,
    reading: Reading,
) -> catena_client::Result<(Vec<Document>, Histories, i64)> {
    let kinds = [KeyKind::Document, KeyKind::Meta];
    let (stored, histories) = match reading {
        Reading::Current => (read_scope(kv, scope, &kinds).await?, Histories::new()),
        Reading::WithHistories => read_with_histories(kv, scope, &kinds).await?,
    };
    Ok((stored.documents(scope), histories, stored.position.revision))
}

/// Reads these kinds of keys at one revision.
async fn read_scope(
    kv: &dyn Kv,
    scope: &Scope,
    kinds: &[KeyKind],
) -> catena_client::Result<StoredDocuments> {
    let mut prefixes = Vec::new();
    for (app, (_, name)) in scope.apps.iter().enumerate() {
        prefixes.extend(kinds.iter().map(|&kind| (app, kind, name.prefix(kind))));
    }

    // The first request reads the latest revision. The others then read the same one, concurrently.
    let mut stored = StoredDocuments::default();
    let mut responses = Vec::new();
    let mut others = Vec::new();
    for (_, _, prefix) in &prefixes {
        let read = kv.range(pb::RangeRequest {
            revision: stored.position.revision,
            ..request::get_prefix(prefix.clone())
        });
        if responses.is_empty() {
            let response = read.await?;
            stored.position = StorePosition::of(&response.header.unwrap_or_default());
            responses.push(response);
        } else {
            others.push(read);
        }
    }
    responses.extend(try_join_all(others).await?);

    for ((app, kind, prefix), response) in prefixes.into_iter().zip(responses) {
        for kv in response.kvs.iter().map(pb::KeyValue::view) {
            if let Some(suffix) = key_suffix(&kv, prefix.len()) {
                stored.insert(&ParsedKey { app, kind, suffix }, &kv);
            }
        }
    }
    Ok(stored)
}

/// Like [`read_scope`], and then reads the histories of the documents.
async fn read_with_histories(
    kv: &dyn Kv,
    scope: &Scope,
    kinds: &[KeyKind],
) -> catena_client::Result<(StoredDocuments, Histories)> {
    let stored = read_scope(kv, scope, kinds).await?;
    let mut histories = Histories::new();
    let mut readers = stored.history_readers(scope);
    while !readers.is_empty() {
        let batch = readers.split_off(readers.len().saturating_sub(CONCURRENT_READS_MAX));
        let batch: Vec<_> = batch.into_iter().map(|reader| reader.read(kv)).collect();
        histories.extend(try_join_all(batch).await?);
    }
    drop(readers);
    ignore_permanent(read_pruned(kv, scope, &mut histories).await)?;
    Ok((stored, histories))
}

/// A key without its prefix. Keys that are not UTF-8 were written by other programs and are
/// ignored.
fn key_suffix(kv: &KeyValueView, prefix: usize) -> Option<&str> {
    std::str::from_utf8(kv.key.get(prefix..)?).ok()
}
