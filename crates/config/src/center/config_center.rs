//! [`ConfigCenter`], and what its operations read before they write.

use std::{collections::BTreeMap, fmt, sync::Arc};

use bytes::Bytes;
use catena_client::{
    Kv,
    pb::{KeyValue, KeyValueView, RangeRequest, RangeResponse},
    request,
};
use futures_util::future::{BoxFuture, try_join};

use super::{
    Attributes, HistoryEntry, VerifiedAuthor, dry_run::AppParser, invariant::InvariantCheck,
    review::Reviewer, shared_watch::SharedWatches,
};
use crate::{
    AppName, DocumentName, DocumentVersion, Error, Format, ListenerState, Meta, Result, SHARED,
    Violation,
    documents::{KeyKind, sha256},
    listener::{ListenerRecord, NACOS_LISTENER},
};

/// The most retries of reading keys at one revision while the store compacts its history.
const READ_RETRIES_MAX: usize = 4;

/// Says why the documents of a namespace must not be changed at present, if there is a reason.
type ReadOnlyCheck =
    for<'a> fn(&'a dyn Kv, &'a str) -> BoxFuture<'a, catena_client::Result<Option<String>>>;

/// Reads and publishes the configuration documents of all applications. Cloning is cheap.
#[derive(Clone)]
pub struct ConfigCenter {
    pub(super) kv: Arc<dyn Kv>,
    pub(super) watches: SharedWatches,
    pub(super) parsers: Arc<Vec<AppParser>>,
    pub(super) reviewer: Option<Arc<dyn Reviewer>>,
    pub(super) invariant: Option<Arc<InvariantCheck>>,
    pub(super) verified_author: Option<VerifiedAuthor>,
    /// Set by [`for_other_programs`](Self::for_other_programs).
    pub(super) attributes: Option<Attributes>,
    read_only_check: Option<ReadOnlyCheck>,
}

/// The current version of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CurrentDocument {
    /// The current version: the document and its metadata. This is not a revision of the store. The
    /// version number is 0 if another program wrote the document.
    pub revision: DocumentVersion,
    /// The store's revision at which the document was read. A watch from the next revision misses
    /// no change.
    pub read_at: i64,
}

impl ConfigCenter {
    /// The configuration centre of a store.
    pub fn new(kv: Arc<dyn Kv>) -> Self {
        Self {
            kv,
            watches: SharedWatches::default(),
            parsers: Arc::default(),
            reviewer: None,
            invariant: None,
            verified_author: None,
            attributes: None,
            read_only_check: None,
        }
    }

    /// The same centre, whose changes have this author in the history. The caller must have checked
    /// the author's credentials.
    #[must_use]
    pub fn acting_as(&self, verified_author: Option<VerifiedAuthor>) -> Self {
        Self {
            verified_author,
            ..self.clone()
        }
    }

    /// Refuses every change in a namespace while `check` returns a reason.
    #[doc(hidden)]
    #[must_use]
    pub fn with_read_only_check(mut self, check: ReadOnlyCheck) -> Self {
        self.read_only_check = Some(check);
        self
    }

    /// The first step of every change.
    pub(super) async fn check_writable(&self, ns: &str) -> Result<()> {
        if let Some(check) = self.read_only_check
            && let Some(reason) = check(&*self.kv, ns).await?
        {
            return Err(Error::Refused(vec![Violation {
                path: String::new(),
                rule: "writable",
                message: format!("cannot be changed: {reason}"),
            }]));
        }
        Ok(())
    }

    /// The current version of a document.
    pub async fn get(&self, name: &DocumentName) -> Result<CurrentDocument> {
        Ok(self.get_with_attributes(name).await?.0)
    }

    /// Like [`get`](Self::get), with the attributes of the version.
    #[doc(hidden)]
    pub async fn get_with_attributes(
        &self,
        name: &DocumentName,
    ) -> Result<(CurrentDocument, Attributes)> {
        retry_compacted(|| self.try_get(name)).await
    }

    pub(super) async fn try_get(
        &self,
        name: &DocumentName,
    ) -> Result<(CurrentDocument, Attributes)> {
        let (content, read_at) = self.read_content(name).await?;
        let value = content
            .as_ref()
            .ok_or_else(|| not_found(name))?
            .value
            .clone();

        let mut stored = StoredState {
            content,
            meta: self.key_at(name, KeyKind::Meta, read_at).await?,
            schema: None,
        };

        let meta = match stored.matching_meta() {
            Some(meta) => meta,
            None => {
                stored.schema = self.key_at(name, KeyKind::Schema, read_at).await?;
                stored.meta_or_default(name, &value)
            }
        };
        let revision = DocumentVersion {
            meta,
            content: value,
        };
        Ok((CurrentDocument { revision, read_at }, stored.attributes()))
    }

    /// The metadata of an application's documents, by name, and the store's revision at which it
    /// was read.
    ///
    /// Documents that other programs created are not included. If another program has changed a
    /// document since its last publication, the metadata is that of the publication.
    pub async fn documents(&self, app: &AppName) -> Result<(BTreeMap<String, Meta>, i64)> {
        let prefix = app.prefix(KeyKind::Meta);
        let response = self.kv.range(request::get_prefix(prefix.clone())).await?;
        let metas = parse_by_name(&response, prefix.len(), |value| {
            serde_json::from_slice(value).ok()
        });
        let read_at = response.header.map_or(0, |header| header.revision);
        Ok((metas, read_at))
    }

    /// Like [`documents`](Self::documents), with the verified authors.
    pub async fn current_entries(&self, app: &AppName) -> Result<BTreeMap<String, HistoryEntry>> {
        let prefix = app.prefix(KeyKind::Meta);
        let response = self.kv.range(request::get_prefix(prefix.clone())).await?;
        Ok(parse_by_name(&response, prefix.len(), |value| {
            HistoryEntry::decode(value)
        }))
    }

    /// The state of an application's documents at each of its instances: by instance, then by
    /// document.
    pub async fn listeners(
        &self,
        app: &AppName,
    ) -> Result<BTreeMap<String, BTreeMap<String, ListenerState>>> {
        let prefix = app.prefix(KeyKind::Listener);
        let response = self.kv.range(request::get_prefix(prefix.clone())).await?;
        Ok(parse_by_name(&response, prefix.len(), |value| {
            serde_json::from_slice(value).ok()
        }))
    }

    /// The state of a document at each instance that may use it; `None` if the instance has not
    /// received the document.
    ///
    /// For a document of a profile, these are all instances of the application. For a document of
    /// `_shared`, they are all instances of the namespace, named `{application}/{instance}`. Clients of
    /// Nacos are included only if they listen to the document.
    pub async fn document_listeners(
        &self,
        name: &DocumentName,
    ) -> Result<BTreeMap<String, Option<ListenerState>>> {
        let mut states = self.listeners_of_documents(&[name]).await?;
        Ok(states.pop().unwrap_or_default())
    }

    /// [`document_listeners`](Self::document_listeners) for each of several documents, with one request for
    /// each application.
    #[doc(hidden)]
    pub async fn listeners_of_documents(
        &self,
        names: &[&DocumentName],
    ) -> Result<Vec<BTreeMap<String, Option<ListenerState>>>> {
        let mut records: BTreeMap<String, BTreeMap<String, ListenerRecord>> = BTreeMap::new();
        let mut all = Vec::new();
        for name in names {
            let prefix = name.app().listeners_prefix();
            if !records.contains_key(&prefix) {
                let response = self.kv.range(request::get_prefix(prefix.clone())).await?;
                let parse = |value: &Bytes| serde_json::from_slice(value).ok();
                records.insert(
                    prefix.clone(),
                    parse_by_name(&response, prefix.len(), parse),
                );
            }

            let app = name.app().app();
            let entry = if app == SHARED || app.contains('@') {
                name.in_namespace()
            } else {
                name.doc().to_owned()
            };
            let states = records[&prefix].iter().filter_map(|(instance, record)| {
                let state = record.get(&entry).cloned();
                let id = instance.rsplit('/').next().unwrap_or_default();
                (state.is_some() || !id.starts_with(NACOS_LISTENER))
                    .then(|| (instance.clone(), state))
            });
            all.push(states.collect());
        }
        Ok(all)
    }

    /// The names of all documents of a namespace.
    #[doc(hidden)]
    pub async fn document_names(&self, ns: &str) -> Result<Vec<DocumentName>> {
        let prefix = AppName::new(ns, SHARED)?.namespace_prefix(KeyKind::Document);
        let keys = RangeRequest {
            keys_only: true,
            ..request::get_prefix(prefix.clone())
        };
        let keys = parse_by_name(&self.kv.range(keys).await?, prefix.len(), |_| Some(()));
        let names = keys
            .keys()
            .filter_map(|key| DocumentName::parse_in(ns, key).ok());
        Ok(names.collect())
    }

    /// Reads a document's keys, all at the returned revision.
    ///
    /// Each key is read with a separate request, because a read-only transaction that its client
    /// cancels crashes etcd before 3.5.5.
    pub(super) async fn read(&self, name: &DocumentName) -> Result<(StoredState, i64)> {
        retry_compacted(|| self.try_read(name)).await
    }

    async fn try_read(&self, name: &DocumentName) -> Result<(StoredState, i64)> {
        let (content, revision) = self.read_content(name).await?;
        let read = |kind| self.key_at(name, kind, revision);
        let (meta, schema) = try_join(read(KeyKind::Meta), read(KeyKind::Schema)).await?;
        Ok((
            StoredState {
                content,
                meta,
                schema,
            },
            revision,
        ))
    }

    /// The current content, and the store's revision.
    async fn read_content(&self, name: &DocumentName) -> Result<(Option<KeyValueView>, i64)> {
        let range = request::get(name.key(KeyKind::Document));
        let response = self.kv.range(range).await?;
        let revision = response.header.map_or(0, |header| header.revision);
        Ok((response.kvs.first().map(KeyValue::view), revision))
    }

    async fn key_at(
        &self,
        name: &DocumentName,
        kind: KeyKind,
        revision: i64,
    ) -> Result<Option<KeyValueView>> {
        let response = self
            .range_at(request::get(name.key(kind)), revision)
            .await?;
        Ok(response.kvs.first().map(KeyValue::view))
    }

    /// Reads at a revision. All members that have it give the same response, so only a member that lags asks the leader.
    pub(super) async fn range_at(
        &self,
        range: RangeRequest,
        revision: i64,
    ) -> Result<RangeResponse> {
        let read = |serializable| {
            self.kv.range(RangeRequest {
                revision,
                serializable,
                ..range.clone()
            })
        };
        match read(true).await {
            Err(error) if error.is_future_revision() => Ok(read(false).await?),
            response => Ok(response?),
        }
    }
}

impl fmt::Debug for ConfigCenter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigCenter").finish_non_exhaustive()
    }
}

/// The keys of a document at one revision.
#[derive(Clone, Default)]
pub(super) struct StoredState {
    pub(super) content: Option<KeyValueView>,
    pub(super) meta: Option<KeyValueView>,
    pub(super) schema: Option<KeyValueView>,
}

impl StoredState {
    /// The revisions at which the content, the metadata and the schema were written; 0 for a missing key.
    pub(super) fn revisions(&self) -> [i64; 3] {
        [&self.content, &self.meta, &self.schema]
            .map(|kv| kv.as_ref().map_or(0, |kv| kv.mod_revision))
    }

    pub(super) fn schema_bytes(&self) -> Option<&[u8]> {
        self.schema.as_ref().map(|schema| &*schema.value)
    }

    /// The metadata, even if the content was replaced since.
    pub(super) fn last_meta(&self) -> Option<Meta> {
        let meta = self.meta.as_ref()?;
        serde_json::from_slice(&meta.value).ok()
    }

    /// The metadata, if it was written in the same transaction as the content.
    pub(super) fn matching_meta(&self) -> Option<Meta> {
        let (content, meta) = (self.content.as_ref()?, self.meta.as_ref()?);
        let same_transaction = content.mod_revision == meta.mod_revision;
        same_transaction.then(|| self.last_meta()).flatten()
    }

    /// The version that a publisher has to expect: 0 if the document does not exist or another
    /// program wrote it.
    pub(super) fn version(&self) -> u64 {
        self.matching_meta().map_or(0, |meta| meta.version)
    }

    /// The metadata, or what can be derived from the content if another program wrote the document.
    pub(super) fn meta_or_default(&self, name: &DocumentName, content: &Bytes) -> Meta {
        self.matching_meta().unwrap_or_else(|| Meta {
            version: 0,
            format: Format::of_file(name.doc()).unwrap_or(Format::Text),
            sha256: sha256(content),
            author: String::new(),
            comment: String::new(),
            at_ms: 0,
            schema: self.schema.is_some(),
            publication: String::new(),
        })
    }
}

pub(super) fn not_found(name: &DocumentName) -> Error {
    Error::Absent {
        what: "document",
        name: name.to_string(),
    }
}

/// The values of a range, by key without its prefix. Keys and values that cannot be parsed are left
/// out.
pub(super) fn parse_by_name<T>(
    response: &RangeResponse,
    prefix: usize,
    parse: impl Fn(&Bytes) -> Option<T>,
) -> BTreeMap<String, T> {
    let mut entries = BTreeMap::new();
    for kv in &response.kvs {
        let kv = kv.view();
        if let Some(Ok(name)) = kv.key.get(prefix..).map(str::from_utf8)
            && let Some(value) = parse(&kv.value)
        {
            entries.insert(name.to_owned(), value);
        }
    }
    entries
}

/// Repeats reads at one revision if a compaction removes that revision before the last of them.
pub(super) async fn retry_compacted<T, F: Future<Output = Result<T>>>(
    read: impl Fn() -> F,
) -> Result<T> {
    for _ in 0..READ_RETRIES_MAX {
        match read().await {
            Err(Error::Store(error)) if error.is_compacted() => {}
            result => return result,
        }
    }
    read().await
}
