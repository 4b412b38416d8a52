//! [`StoreWatcher`]: follows the configuration documents in the store.
//!
//! It reads all documents at one revision and then watches from the next. If a watch cannot
//! continue, for example because its revision was compacted, it reads everything again and reports
//! the difference.
//!
//! **Consistency.** A publication writes a document and its metadata in one transaction, but their
//! keys have different prefixes, so no single watch covers both. Therefore only documents and gray
//! rules are watched, and for each event the document and its metadata are read *as of the event's
//! revision*. Each version is seen once, complete, however late it is processed. For example, while
//! version 3 is being read, version 4 may be published: the read at version 3's revision still
//! returns version 3. Document and metadata are read with separate requests, because a read-only
//! transaction that its client cancels crashes etcd before 3.5.5. A document that another program
//! wrote has no matching metadata, and therefore no version.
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
use futures_util::{StreamExt, future::try_join, stream::SelectAll};
use tokio::{sync::mpsc, time::sleep};
use tracing::{debug, info};

use super::{
    Histories, Scope, Source, SourceUpdate, StorePosition, StoreUpdate,
    stored_documents::{ParsedKey, StoredDocuments},
};
use crate::documents::{Document, KeyKind};

/// The keys that are read for each application. Documents come before their metadata.
const READ_KINDS: [KeyKind; 3] = [KeyKind::Document, KeyKind::Meta, KeyKind::Gray];

/// The keys that are watched for each application.
const WATCHED_KINDS: [KeyKind; 2] = [KeyKind::Document, KeyKind::Gray];

/// Documents that are read concurrently, each with up to two requests.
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

        loop {
            let (index, response) = tokio::select! {
                next = watches.next() => next.ok_or(Interruption::Resync)?,
                () = cadence::pause(IDLE_TIMEOUT) => {
                    self.check_history().await?;
                    continue;
                }
                () = updates.closed() => return Err(Interruption::ReceiverDropped),
            };
            match response {
                Ok(response) => self.apply_events(index, &response, updates).await?,
                Err(error) => return Err(self.interrupted_by(error)),
            }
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
        let read = read_scope(&*self.kv, &self.scope, &READ_KINDS).await;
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

    /// Applies the events of a response, and sends an update after each, so that every version is
    /// seen.
    async fn apply_events(
        &mut self,
        index: usize,
        response: &catena_client::WatchResponse,
        updates: &mpsc::Sender<SourceUpdate>,
    ) -> Result<()> {
        let Some((app, kind)) = self.keys(&WATCHED_KINDS).nth(index) else {
            return Ok(());
        };

        let prefix = self.prefix(app, kind).len();
        let events = response.events.iter();
        let events: Vec<_> = events
            .filter_map(|event| Some((event.kind(), event.kv()?.view())))
            .collect();
        for chunk in events.chunks(CONCURRENT_READS_MAX) {
            let documents = self.read_documents(app, prefix, chunk).await?;
            for ((event, kv), (document, meta)) in chunk.iter().zip(documents) {
                let Some(suffix) = key_suffix(kv, prefix) else {
                    continue;
                };

                let key = ParsedKey { app, kind, suffix };
                let doc = document_name(suffix);
                match document {
                    Some(document) => {
                        self.stored
                            .insert_document(app, doc, &document, meta.as_ref());
                    }
                    None => {
                        let document = ParsedKey {
                            app,
                            kind: KeyKind::Document,
                            suffix: doc,
                        };
                        self.stored.remove(&document, kv.mod_revision);
                    }
                }

                match (event, kind) {
                    // Inserted or removed above.
                    (_, KeyKind::Document) => {}
                    (EventType::Delete, _) => self.stored.remove(&key, kv.mod_revision),
                    (EventType::Put, _) => self.stored.insert(&key, kv),
                }

                self.stored.forget_lost(&self.scope, &key);
                let position = &mut self.stored.position;
                position.revision = position.revision.max(kv.mod_revision);
                self.send_documents(updates, None).await?;
            }
        }

        // Only advanced when all events have been applied. After a failure, events may be processed
        // twice, with the same result.
        let seen = match events.last() {
            Some((_, kv)) => kv.mod_revision,
            None => response.header.revision,
        };
        self.next_revisions[index] = self.next_revisions[index].max(seen + 1);
        Ok(())
    }

    /// Reads the document of each event, with its metadata, as of the event's revision.
    ///
    /// The document is also read for the event of a gray rule, because one transaction can change
    /// both, and both changes must take effect together: a promotion deletes a rule and publishes
    /// its document, and the deletion of a document deletes its rules.
    async fn read_documents(
        &mut self,
        app: usize,
        prefix: usize,
        events: &[(EventType, KeyValueView)],
    ) -> Result<Vec<(Option<KeyValueView>, Option<KeyValueView>)>> {
        let prefixes = [KeyKind::Document, KeyKind::Meta].map(|kind| self.prefix(app, kind));
        let kv = self.kv.clone();
        let read = async |prefix: &str, doc: &str, revision| -> catena_client::Result<_> {
            let range = pb::RangeRequest {
                revision,
                ..request::get(format!("{prefix}{doc}"))
            };
            let response = kv.range(range).await?;
            Ok(response.kvs.first().map(pb::KeyValue::view))
        };

        let pairs = events.iter().map(|(_, kv)| {
            let doc = document_name(key_suffix(kv, prefix).unwrap_or_default());
            let [document, meta] = prefixes.each_ref();
            try_join(
                read(document, doc, kv.mod_revision),
                read(meta, doc, kv.mod_revision),
            )
        });

        let pairs = try_join_all(pairs).await;
        pairs.map_err(|error| self.interrupted_by(error))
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

/// Reads the documents of a scope without their gray rules, and their histories. Also returns the
/// revision at which they were read.
pub(crate) async fn read_published(
    kv: &dyn Kv,
    scope: &Scope,
) -> catena_client::Result<(Vec<Document>, Histories, i64)> {
    let (stored, histories) = read_scope(kv, scope, &[KeyKind::Document, KeyKind::Meta]).await?;
    Ok((stored.documents(scope), histories, stored.position.revision))
}

/// Reads these kinds of keys at one revision, and then the histories of the documents.
async fn read_scope(
    kv: &dyn Kv,
    scope: &Scope,
    kinds: &[KeyKind],
) -> catena_client::Result<(StoredDocuments, Histories)> {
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

    let mut histories = Histories::new();
    let mut readers = stored.history_readers(scope);
    while !readers.is_empty() {
        let batch = readers.split_off(readers.len().saturating_sub(CONCURRENT_READS_MAX));
        let batch: Vec<_> = batch.into_iter().map(|reader| reader.read(kv)).collect();
        histories.extend(try_join_all(batch).await?);
    }
    drop(readers);
    Ok((stored, histories))
}

/// The document's name in a key's suffix, which is `{doc}` or, for a gray rule, `{doc}/{rule}`.
fn document_name(suffix: &str) -> &str {
    suffix.split_once('/').map_or(suffix, |(doc, _)| doc)
}

/// A key without its prefix. Keys that are not UTF-8 were written by other programs and are
/// ignored.
fn key_suffix(kv: &KeyValueView, prefix: usize) -> Option<&str> {
    std::str::from_utf8(kv.key.get(prefix..)?).ok()
}
