//! [`Edit`]: the change of one document. Every publication, deletion, schema and apply is a list of edits.
//!
//! [`ConfigCenter::prepare`] checks the edits together, and returns the operations that store them. Its caller
//! has read the documents, adds the conditions that they are unchanged, and sends one transaction.

use bytes::Bytes;
use catena_client::{
    pb::{DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest},
    request::{self, Operation},
};
use catena_runtime::unix_millis;

use super::{
    ConfigCenter, HistoryEntry, PUBLISHED_BYTES_MAX,
    conditions::Conditions,
    config_center::StoredState,
    history::{HISTORY_MAX, replaced_version_has_expired},
    parsers::{NewVersion, Proposal},
    review::{ApplyContext, Refusal},
    schema::Schema,
};
use crate::{
    DocumentName, Error, Format, Meta, Result,
    documents::{KeyKind, Pruning, apply_of_publication, encode, sha256},
    error::check_limit,
};

/// The longest author or comment, in bytes.
const TEXT_BYTES_MAX: usize = 4096;

/// The most documents of one application. Most teams that come from Nacos have all their documents in
/// one group, and Dubbo publishes several for each interface.
const DOCUMENTS_MAX: usize = 10_000;

/// A change of a document, of its schema, or of both.
pub(super) struct Edit {
    pub(super) name: DocumentName,
    /// What it replaces.
    pub(super) stored: StoredState,
    pub(super) content: Update<NewContent>,
    pub(super) schema: Update<Bytes>,
}

/// What happens to the content or to the schema.
pub(super) enum Update<T> {
    Keep,
    Set(T),
    Delete,
}

pub(super) struct NewContent {
    pub(super) bytes: Bytes,
    /// See [`Change::format`](super::Change::format).
    pub(super) format: Option<Format>,
    /// Whether the content was published before, perhaps by a release that checked less.
    pub(super) was_published: bool,
}

/// What the edits of one transaction have in common.
#[derive(Default)]
pub(super) struct Publication<'a> {
    /// See [`Meta::publication`].
    pub(super) id: &'a str,
    pub(super) author: &'a str,
    pub(super) comment: &'a str,
    pub(super) apply: Option<&'a ApplyContext>,
}

/// Edits that have passed all checks.
pub(super) struct Prepared {
    /// One for each edit.
    pub(super) writes: Vec<Write>,
    /// The conditions under which the result of the checks holds.
    pub(super) conditions: Conditions,
    /// For an apply, each document with a warning, and that warning.
    pub(super) warnings: Vec<(DocumentName, String)>,
}

/// How an edit is stored.
pub(super) struct Write {
    /// The new version, if the edit sets the content.
    pub(super) entry: Option<HistoryEntry>,
    pub(super) operations: Vec<RequestOp>,
}

impl Edit {
    /// The schema that the document has afterwards.
    fn schema_after(&self) -> Option<&[u8]> {
        match &self.schema {
            Update::Keep => self.stored.schema_bytes(),
            Update::Set(schema) => Some(schema),
            Update::Delete => None,
        }
    }

    /// Stores the [`Pruning`] of a document with this last version, if an apply deletes it.
    fn pruning_record(
        &self,
        last: u64,
        publication: &Publication<'_>,
        at_ms: u64,
    ) -> Option<RequestOp> {
        let writes = u64::try_from(self.stored.content.as_ref()?.version).ok()?;
        let pruning = Pruning {
            apply: apply_of_publication(publication.id)?,
            at_ms,
            versions: ((last + 1).saturating_sub(writes), last),
        };
        let key = self.name.app().prunings_prefix() + self.name.doc();
        Some(request::put(key, serde_json::to_vec(&pruning).ok()?).op())
    }
}

impl ConfigCenter {
    /// Checks the documents of one namespace as they will be after the edits. Writes nothing.
    pub(super) async fn prepare(
        &self,
        edits: &[Edit],
        publication: &Publication<'_>,
    ) -> Result<Prepared, Refusal> {
        let check_text = |what, text: &str| check_limit(what, text.len(), TEXT_BYTES_MAX);
        check_text("bytes in an author's name", publication.author)?;
        check_text("bytes in a comment", publication.comment)?;

        let at_ms = unix_millis();
        let mut writes = Vec::new();
        let mut versions = Vec::new();
        for edit in edits {
            let write = self.prepare_one(edit, publication, at_ms).await;
            let write = write.map_err(|error| Refusal::of(&edit.name, error))?;
            match (&edit.content, &write.entry) {
                (Update::Set(new), Some(entry)) => {
                    versions.push(NewVersion::of(&edit.name, &entry.meta, &new.bytes));
                }
                (Update::Delete, _) => versions.push(NewVersion::deletion(&edit.name)),
                (Update::Keep | Update::Set(_), _) => {}
            }
            writes.push(write);
        }

        let proposal = Proposal {
            versions,
            apply: publication.apply,
        };
        let mut conditions = Conditions::default();
        let draft = self.check_together(&proposal, &mut conditions).await?;
        let warnings = if publication.apply.is_some() {
            self.warnings_of(&draft, i64::MAX).await
        } else {
            Vec::new()
        };
        Ok(Prepared {
            writes,
            conditions,
            warnings,
        })
    }

    /// Runs the checks that need no other document.
    async fn prepare_one(
        &self,
        edit: &Edit,
        publication: &Publication<'_>,
        at_ms: u64,
    ) -> Result<Write> {
        let Edit { name, stored, .. } = edit;
        let schema_key = name.key(KeyKind::Schema);
        let mut operations = Vec::new();
        match &edit.schema {
            Update::Keep => {}
            Update::Set(bytes) => {
                let schema = Schema::parse_new(bytes)?;
                if let (Update::Keep, Some(content)) = (&edit.content, &stored.content) {
                    let format = stored.meta_or_default(name, &content.value).format;
                    let content = format.parse(name.doc(), &content.value)?;
                    schema.check_document(name.doc(), format, &content)?;
                }
                operations.push(request::put(schema_key, bytes.clone()).op());
            }
            Update::Delete => operations.push(request::delete(schema_key).op()),
        }

        let mut entry = None;
        match &edit.content {
            Update::Keep => {}
            Update::Set(new) => {
                let next = self.next_entry(edit, new, publication, at_ms).await?;
                operations.extend(self.put_operations(name, &next, &new.bytes).await?);
                entry = Some(next);
            }
            Update::Delete => {
                let last = self.last_meta(name, stored).await?;
                let version = last.map_or(0, |meta| meta.version);
                let record = self.deletion_record(name, version, publication).await?;
                operations.extend([
                    request::delete(name.key(KeyKind::Document)).op(),
                    request::delete(name.key(KeyKind::Meta)).op(),
                    request::delete_prefix(name.prefix(KeyKind::Gray)).op(),
                    record,
                ]);
                operations.extend(edit.pruning_record(version, publication, at_ms));
            }
        }
        Ok(Write { entry, operations })
    }

    /// Checks new content, and returns its metadata.
    async fn next_entry(
        &self,
        edit: &Edit,
        new: &NewContent,
        publication: &Publication<'_>,
        at_ms: u64,
    ) -> Result<HistoryEntry> {
        let Edit { name, stored, .. } = edit;
        if stored.content.is_none() {
            self.check_document_count(name).await?;
        }

        let last = self.last_meta(name, stored).await?;
        let format = new
            .format
            .or_else(|| last.as_ref().map(|meta| meta.format))
            .or_else(|| Format::of_file(name.doc()))
            .unwrap_or(Format::Text);
        let schema = edit.schema_after();
        self.check_document(name, stored, schema, format, new)?;

        let meta = Meta {
            version: last.map_or(0, |meta| meta.version) + 1,
            format,
            sha256: sha256(&new.bytes),
            author: publication.author.to_owned(),
            comment: publication.comment.to_owned(),
            at_ms,
            schema: schema.is_some(),
            publication: publication.id.to_owned(),
        };
        let mut entry = HistoryEntry::new(meta, self.verified_author.clone());
        entry.attributes = stored.attributes();
        entry
            .attributes
            .extend(self.attributes.clone().unwrap_or_default());
        entry.attributes.retain(|_, value| !value.is_empty());

        let attribute_bytes = entry.attributes.values().map(String::len).sum();
        let what = "bytes in the attributes of a document";
        check_limit(what, attribute_bytes, TEXT_BYTES_MAX)?;
        Ok(entry)
    }

    /// The metadata of the last publication. It is from the history if the document was deleted, so that no
    /// version number is used twice.
    async fn last_meta(&self, name: &DocumentName, stored: &StoredState) -> Result<Option<Meta>> {
        match stored.last_meta() {
            Some(meta) => Ok(Some(meta)),
            None => self.latest(name).await,
        }
    }

    /// Checks that an application may have one more document.
    ///
    /// The limit is not exact: documents that are created at the same time do not count each other.
    async fn check_document_count(&self, name: &DocumentName) -> Result<()> {
        let count = RangeRequest {
            count_only: true,
            ..request::get_prefix(name.app().prefix(KeyKind::Document))
        };
        let count = usize::try_from(self.kv.range(count).await?.count).unwrap_or(0);
        check_limit("documents of an application", count + 1, DOCUMENTS_MAX)
    }

    async fn put_operations(
        &self,
        name: &DocumentName,
        entry: &HistoryEntry,
        content: &Bytes,
    ) -> Result<Vec<RequestOp>> {
        let encoded = serde_json::to_vec(entry).ok().zip(encode(entry, content));
        // Cannot fail: metadata has only strings and numbers.
        let (meta, history) = encoded.ok_or(Error::Closed)?;
        let mut operations = vec![
            request::put(name.key(KeyKind::Document), content.clone()).op(),
            request::put(name.key(KeyKind::Meta), meta).op(),
        ];
        if content.len() <= PUBLISHED_BYTES_MAX {
            operations.push(request::put(name.history_key(entry.meta.version), history).op());
        }

        let last_to_delete = self.last_version_to_delete(name, &entry.meta).await?;
        if last_to_delete > 0 {
            let delete_expired = DeleteRangeRequest {
                key: name.history_key(0).into(),
                range_end: name.history_key(last_to_delete + 1).into(),
                prev_kv: false,
            };
            operations.push(delete_expired.op());
        }
        Ok(operations)
    }

    /// The last version that the publication of `new` deletes from the history, with all earlier ones; 0 for
    /// none. Of the versions that are too old, it deletes only the oldest one.
    async fn last_version_to_delete(&self, name: &DocumentName, new: &Meta) -> Result<u64> {
        let by_count = new.version.saturating_sub(HISTORY_MAX);
        let by_age = match &self.oldest(name).await?[..] {
            [oldest, next] if replaced_version_has_expired(next, new.at_ms) => oldest.version,
            _ => 0,
        };
        Ok(by_count.max(by_age))
    }
}

impl Prepared {
    /// The transaction for the edit of a single document, which succeeds only if all its keys are unchanged.
    pub(super) fn into_txn_of(mut self, edit: &Edit) -> TxnRequest {
        let Edit { name, stored, .. } = edit;
        let [content, meta, schema] = stored.revisions();
        self.conditions
            .add_key(name.key(KeyKind::Document), content);
        self.conditions.add_key(name.key(KeyKind::Meta), meta);
        self.conditions.add_key(name.key(KeyKind::Schema), schema);
        for entry in self.writes.iter().flat_map(|write| &write.entry) {
            if stored.meta.is_none() {
                // If the document is published and deleted in the meantime, the other conditions hold
                // again. But the history then has this version.
                self.conditions
                    .add_key(name.history_key(entry.meta.version), 0);
            }
        }

        let writes = self.writes.into_iter();
        TxnRequest {
            compare: self.conditions.into_compares(),
            success: writes.flat_map(|write| write.operations).collect(),
            failure: Vec::new(),
        }
    }
}
