//! The earlier versions of stored documents, for a process that finds the latest one invalid.
//!
//! They are read together with the documents, because [`Config::watch`](crate::Config::watch) cannot
//! wait for the store. Only versions since the creation of a document's key count: a deleted
//! document must not return. The exception is a document that an apply has pruned, because a process
//! that rejects the apply must go back to the whole state before it.
//!
//! Publications are in the history of the configuration centre. Versions that other programs such
//! as etcdctl wrote are only in the store's earlier revisions, until these are compacted. The store
//! counts the writes of each key, which shows whether all versions were found.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use catena_client::{
    Kv, Result,
    pb::{
        KeyValue, KeyValueView, RangeRequest,
        range_request::{SortOrder, SortTarget},
    },
    request,
};

use super::{Scope, stored_documents::document_id};
use crate::{
    AppName, DocumentVersion, Format,
    center::HISTORY_MAX,
    documents::{Document, DocumentId, KeyKind, Pruning, decode},
};

/// The size of the versions of one document at which older ones are left out. It limits the time
/// and memory of a start.
const HISTORY_BYTES_MAX: usize = 1024 * 1024;

/// The versions that are kept whatever their size: the latest one and two before it.
const VERSIONS_MIN: usize = 3;

/// The most versions in one response.
const PAGE_VERSIONS_MAX: usize = 32;

/// The most earlier revisions of a key that are read. Each needs a request of its own.
const REVISIONS_MAX: usize = 16;

/// The histories of documents, by `{application}/{document}`.
pub(crate) type Histories = BTreeMap<Arc<str>, History>;

/// The known versions of a document.
pub(crate) struct History {
    /// Newest first.
    versions: Vec<Arc<Document>>,
    is_complete: bool,
    /// Present if an apply has deleted the document.
    pruning: Option<Pruning>,
}

impl History {
    /// The history of a document that had no versions.
    pub(crate) fn empty() -> Self {
        Self {
            versions: Vec::new(),
            is_complete: true,
            pruning: None,
        }
    }

    /// The history of a document whose versions are not known.
    pub(crate) fn unknown() -> Self {
        Self {
            versions: Vec::new(),
            is_complete: false,
            pruning: None,
        }
    }

    /// The versions, newest first.
    pub(crate) fn versions(&self) -> &[Arc<Document>] {
        &self.versions
    }

    /// Whether these are all versions since the document was created.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The apply that has deleted the document, and the document's last version.
    pub(crate) fn pruning(&self) -> Option<(Pruning, &Arc<Document>)> {
        self.pruning.zip(self.versions.first())
    }

    /// Declares that missing versions do not matter.
    pub(crate) fn assume_complete(&mut self) {
        self.is_complete = true;
    }

    /// Adds the newest version, and drops the oldest one if there are too many.
    pub(crate) fn push(&mut self, document: Arc<Document>) {
        if self.versions.contains(&document) {
            return;
        }
        if is_full(self.versions.iter().map(|version| &**version)) {
            self.versions.pop();
            self.is_complete = false;
        }
        self.versions.insert(0, document);
    }
}

fn is_full<'a>(versions: impl ExactSizeIterator<Item = &'a Document>) -> bool {
    let count = versions.len();
    let bytes: usize = versions.map(|version| version.bytes.len()).sum();
    count as u64 > HISTORY_MAX || (count >= VERSIONS_MIN && bytes >= HISTORY_BYTES_MAX)
}

/// Reads the history of one document.
pub(super) struct HistoryReader<'a> {
    pub(super) app: &'a AppName,
    pub(super) doc: &'a str,
    /// The latest version, and its key in the store.
    pub(super) latest: Document,
    pub(super) key: &'a KeyValueView,
}

/// Versions by the revision that wrote them.
type Versions = BTreeMap<i64, Document>;

impl HistoryReader<'_> {
    /// Reads the history. Fails only if another attempt may succeed: versions that were compacted,
    /// or that the user may not read, leave the history incomplete.
    pub(super) async fn read(self, kv: &dyn Kv) -> Result<(Arc<str>, History)> {
        let mut versions = Versions::from([(self.key.mod_revision, self.latest.clone())]);
        if !self.is_complete(&versions) {
            ignore_permanent(self.read_publications(kv, &mut versions).await)?;
        }

        if !self.is_complete(&versions) {
            let mut reached = self.key.mod_revision;
            ignore_permanent(self.read_revisions(kv, &mut versions, &mut reached).await)?;
            // The program that wrote this version may have written lost versions before it, which
            // would be newer than the remaining publications.
            let is_foreign = versions.get(&reached).is_some_and(|at| at.version == 0);
            if is_foreign && !self.is_complete(&versions) {
                versions = versions.split_off(&reached);
            }
        }

        let history = History {
            is_complete: self.is_complete(&versions),
            versions: versions.into_values().rev().map(Arc::new).collect(),
            pruning: None,
        };
        Ok((self.latest.id.name, history))
    }

    fn is_complete(&self, versions: &Versions) -> bool {
        usize::try_from(self.key.version).is_ok_and(|writes| versions.len() >= writes)
    }

    async fn read_publications(&self, kv: &dyn Kv, versions: &mut Versions) -> Result<()> {
        let prefix = format!("{}{}/", self.app.prefix(KeyKind::History), self.doc);
        let mut end = request::prefix_end(prefix.as_bytes());
        while !is_full(versions.values()) {
            let sizes = versions.values().map(|version| version.bytes.len());
            let fitting = HISTORY_BYTES_MAX / sizes.max().unwrap_or_default().max(1);
            let page = RangeRequest {
                range_end: end,
                limit: i64::try_from(fitting.clamp(VERSIONS_MIN, PAGE_VERSIONS_MAX)).unwrap_or(1),
                sort_order: SortOrder::Descend.into(),
                sort_target: SortTarget::Key.into(),
                ..request::get(prefix.clone())
            };

            let page = kv.range(page).await?;
            for entry in page.kvs.iter().map(KeyValue::view) {
                if entry.mod_revision < self.key.create_revision {
                    return Ok(());
                }

                if entry.mod_revision < self.key.mod_revision
                    && let Some(published) = decode(&entry.value)
                {
                    let version = published_document(&self.latest.id, published);
                    versions.insert(entry.mod_revision, version);
                }
            }

            match page.kvs.last() {
                Some(last) if page.more => end = last.key(),
                _ => break,
            }
        }
        Ok(())
    }

    /// Goes back through the revisions of the document's key. No version after `reached` is missing.
    async fn read_revisions(
        &self,
        kv: &dyn Kv,
        versions: &mut Versions,
        reached: &mut i64,
    ) -> Result<()> {
        let key = format!("{}{}", self.app.prefix(KeyKind::Document), self.doc);
        for _ in 0..REVISIONS_MAX {
            let newest = versions.range(*reached..).map(|(_, version)| version);
            if self.is_complete(versions) || is_full(newest.collect::<Vec<_>>().into_iter()) {
                break;
            }

            let before = RangeRequest {
                revision: *reached - 1,
                ..request::get(key.clone())
            };
            let Some(found) = kv.range(before).await?.kvs.first().map(KeyValue::view) else {
                break;
            };

            *reached = found.mod_revision;
            versions.entry(*reached).or_insert_with(|| Document {
                id: self.latest.id.clone(),
                format: Format::of_file(self.doc).unwrap_or(Format::Text),
                bytes: found.value,
                version: 0,
                at_ms: 0,
                apply: None,
            });
        }
        Ok(())
    }
}

/// Adds the histories of the documents that an apply has pruned, if other documents have a version from it.
pub(super) async fn read_pruned(
    kv: &dyn Kv,
    scope: &Scope,
    histories: &mut Histories,
) -> Result<()> {
    let versions = histories.values().flat_map(History::versions);
    let applies: BTreeSet<_> = versions.filter_map(|version| version.apply).collect();
    if applies.is_empty() {
        return Ok(());
    }

    for (layer, app) in &scope.apps {
        let prefix = app.prunings_prefix();
        let records = kv.range(request::get_prefix(prefix.clone())).await?;
        for record in records.kvs.iter().map(KeyValue::view) {
            let doc = String::from_utf8_lossy(&record.key[prefix.len()..]);
            let id = document_id(*layer, app, &doc);
            if let Ok(pruning) = serde_json::from_slice::<Pruning>(&record.value)
                && applies.contains(&pruning.apply)
                && !histories.contains_key(&id.name)
                && let Ok(name) = app.document(&doc)
            {
                let (first, last) = pruning.versions;
                let newest = kv.range(RangeRequest {
                    range_end: name.history_key(last.saturating_add(1)).into(),
                    limit: VERSIONS_MIN as i64,
                    sort_order: SortOrder::Descend.into(),
                    sort_target: SortTarget::Key.into(),
                    ..request::get(name.history_key(first))
                });
                let entries = newest.await?.kvs;
                let versions = entries.iter().filter_map(|kv| decode(&kv.view().value));
                let history = History {
                    versions: versions
                        .map(|version| Arc::new(published_document(&id, version)))
                        .collect(),
                    is_complete: true,
                    pruning: Some(pruning),
                };
                histories.insert(id.name, history);
            }
        }
    }
    Ok(())
}

fn published_document(id: &DocumentId, published: DocumentVersion) -> Document {
    Document {
        id: id.clone(),
        format: published.meta.format,
        bytes: published.content,
        version: published.meta.version,
        at_ms: published.meta.at_ms,
        apply: published.meta.apply(),
    }
}

pub(super) fn ignore_permanent(result: Result<()>) -> Result<()> {
    match result {
        Err(error) if error.is_transient() => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}
