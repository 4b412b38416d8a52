//! Publishing documents.

use std::{fmt, time::Duration};

use bytes::Bytes;
use catena_client::{
    pb::{Compare, DeleteRangeRequest, KeyValueView, RangeRequest, RequestOp, TxnRequest},
    request::{self, Operation},
};
use catena_runtime::unix_millis;
use tokio::time::sleep;

use super::{
    ConfigCenter, HistoryEntry,
    config_center::StoredState,
    history::{HISTORY_MAX, replaced_version_has_expired},
    schema::Schema,
};
use crate::{
    DocumentName, Error, Format, Meta, Result,
    documents::{KeyKind, encode, sha256},
    error::check_limit,
    seal,
};

/// Attempts to change a document, its gray rules or its schema while others change it, and to send
/// a transaction whose outcome is unknown.
pub(super) const ATTEMPTS_MAX: usize = 16;

/// The longest pause between attempts. Each pause is a random part of it.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The longest author or comment, in bytes.
const TEXT_BYTES_MAX: usize = 4096;

/// The largest document that can be published.
///
/// A publication writes the document twice, as the current version and into the history, in one
/// request. By default a store accepts requests of up to 1.5 MiB.
pub const PUBLISHED_BYTES_MAX: usize = 700 * 1024;

/// The most documents of one application. Most teams that come from Nacos have all their documents in
/// one group, and Dubbo publishes several for each interface.
const DOCUMENTS_MAX: usize = 10_000;

/// What a publisher expects to replace. Any other current version is an [`Error::Conflict`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedVersion {
    /// This version.
    Version(u64),
    /// No document.
    Absent,
    /// Any version, or no document.
    Any,
}

/// A new version of a document.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Change {
    /// The document.
    pub content: Bytes,
    /// The format. Default: the format of the previous version, or else the one that belongs to the
    /// extension of the document's name.
    pub format: Option<Format>,
    /// The name that the publisher claims. [`ConfigCenter::acting_as`] sets the verified one.
    pub author: String,
    /// Why the document is published.
    pub comment: String,
}

/// Omits the content, which may contain secrets.
impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change")
            .field("format", &self.format)
            .field("author", &self.author)
            .finish_non_exhaustive()
    }
}

/// Whether a publication may replace what is stored.
pub(super) type Condition<'a> = &'a (dyn Fn(&StoredState) -> bool + Sync);

/// Conditions and operations to add to the transaction of a publication.
#[derive(Default)]
pub(super) struct TxnPart {
    /// Whether the content was published before, perhaps by a release that checked less.
    pub(super) was_published: bool,
    pub(super) compare: Vec<Compare>,
    pub(super) operations: Vec<RequestOp>,
}

impl ConfigCenter {
    /// Publishes a document as the next version, and returns its metadata.
    ///
    /// Fails if the document cannot be parsed, violates its schema, or does not replace the
    /// expected version.
    pub async fn publish(
        &self,
        name: &DocumentName,
        change: Change,
        expected: ExpectedVersion,
    ) -> Result<Meta> {
        self.publish_with(name, change, &expects(expected), TxnPart::default())
            .await
    }

    /// Publishes a document if its current content satisfies a condition. `None` stands for a
    /// document that does not exist.
    ///
    /// Otherwise fails with [`Error::Conflict`]. No other program can change the document between
    /// the check and the publication.
    pub async fn publish_if(
        &self,
        name: &DocumentName,
        change: Change,
        condition: impl Fn(Option<&[u8]>) -> bool + Send + Sync,
    ) -> Result<Meta> {
        let condition = |stored: &StoredState| {
            let content = stored.content.as_ref();
            condition(content.map(|content| &*content.value))
        };
        self.publish_with(name, change, &condition, TxnPart::default())
            .await
    }

    /// Publishes a document, and changes other keys in the same transaction.
    pub(super) async fn publish_with(
        &self,
        name: &DocumentName,
        change: Change,
        condition: Condition<'_>,
        extra: TxnPart,
    ) -> Result<Meta> {
        check_sizes(&change)?;
        self.check_writable(name).await?;

        let publication = format!("{:032x}", rand::random::<u128>());
        for _ in 0..ATTEMPTS_MAX {
            let (stored, _) = self.read(name).await?;
            self.complete_history(name, &stored).await?;
            if let Some(meta) = stored
                .matching_meta()
                .filter(|meta| meta.publication == publication)
            {
                return Ok(meta);
            }
            if !condition(&stored) {
                return Err(conflict(name, &stored));
            }

            if stored.content.is_none() {
                self.check_document_count(name).await?;
            }

            let last = match stored.last_meta() {
                Some(meta) => Some(meta),
                None => self.latest(name).await?,
            };
            let meta = next_meta(name, &stored, last, &change, &publication);
            self.check_document(
                name,
                &stored,
                meta.format,
                &change.content,
                extra.was_published,
            )?;

            let mut entry = HistoryEntry::new(meta.clone(), self.verified_author.clone());
            entry.attributes = stored.attributes();
            entry
                .attributes
                .extend(self.attributes.clone().unwrap_or_default());
            entry.attributes.retain(|_, value| !value.is_empty());

            let attribute_bytes = entry.attributes.values().map(String::len).sum();
            check_limit(
                "bytes in the attributes of a document",
                attribute_bytes,
                TEXT_BYTES_MAX,
            )?;

            let others = self
                .check_with_parsers(name, meta.format, &change.content, false)
                .await?;

            let last_to_delete = self
                .last_version_to_delete(name, meta.version, meta.at_ms)
                .await?;
            let mut txn = transaction(
                name,
                &stored,
                &entry,
                &change.content,
                last_to_delete,
                &extra,
            )?;

            txn.compare.extend(others);
            if self.send(txn).await? {
                if change.content.len() > PUBLISHED_BYTES_MAX {
                    self.complete_history(name, &self.read(name).await?.0)
                        .await?;
                }
                return Ok(meta);
            }

            // Either another publisher was faster, or this transaction succeeded earlier and its
            // response was lost. In the second case, the document has this publication's id, or the
            // history has it if the document was replaced in between.
            if self.is_published(name, &meta).await? {
                return Ok(meta);
            }
            sleep(PAUSE_MAX.mul_f64(rand::random())).await;
        }

        let (stored, _) = self.read(name).await?;
        Err(conflict(name, &stored))
    }

    /// Checks that an application may have one more document.
    ///
    /// The limit is not exact: if two documents are created at the same time, both may pass.
    async fn check_document_count(&self, name: &DocumentName) -> Result<()> {
        let count = RangeRequest {
            count_only: true,
            ..request::get_prefix(name.app().prefix(KeyKind::Document))
        };
        let count = usize::try_from(self.kv.range(count).await?.count).unwrap_or(0);
        check_limit("documents of an application", count + 1, DOCUMENTS_MAX)
    }

    /// Sends a conditional transaction, and returns whether its conditions held.
    ///
    /// After an unknown outcome it is sent again; its conditions ensure that it takes effect only
    /// once.
    pub(super) async fn send(&self, txn: TxnRequest) -> Result<bool> {
        let mut attempts = 1;
        loop {
            match self.kv.txn(txn.clone()).await {
                Ok(response) => return Ok(response.succeeded),
                Err(error) if error.is_transient() && attempts < ATTEMPTS_MAX => {
                    attempts += 1;
                    sleep(PAUSE_MAX.mul_f64(rand::random())).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Whether the history has this version from this publication.
    async fn is_published(&self, name: &DocumentName, meta: &Meta) -> Result<bool> {
        match self.version(name, meta.version).await {
            Ok(version) => Ok(version.meta.publication == meta.publication),
            Err(Error::Absent { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The last version that the publication of `version` deletes from the history, with all earlier
    /// ones; 0 for none. Of the versions that are too old, it deletes only the oldest one.
    async fn last_version_to_delete(
        &self,
        name: &DocumentName,
        version: u64,
        now_ms: u64,
    ) -> Result<u64> {
        let by_count = version.saturating_sub(HISTORY_MAX);
        let by_age = match &self.oldest(name).await?[..] {
            [oldest, next] if replaced_version_has_expired(next, now_ms) => oldest.version,
            _ => 0,
        };
        Ok(by_count.max(by_age))
    }
}

fn check_sizes(change: &Change) -> Result<()> {
    let text = |what, text: &str| check_limit(what, text.len(), TEXT_BYTES_MAX);
    text("bytes in an author's name", &change.author)?;
    text("bytes in a comment", &change.comment)
}

/// The condition that the current version is the expected one.
pub(super) fn expects(expected: ExpectedVersion) -> impl Fn(&StoredState) -> bool + Sync {
    move |stored| match expected {
        ExpectedVersion::Any => true,
        ExpectedVersion::Absent => stored.content.is_none(),
        ExpectedVersion::Version(version) => {
            stored.content.is_some() && stored.version() == version
        }
    }
}

pub(super) fn conflict(name: &DocumentName, stored: &StoredState) -> Error {
    Error::Conflict {
        document: name.to_string(),
        current: stored.version(),
    }
}

/// The metadata of a change.
fn next_meta(
    name: &DocumentName,
    stored: &StoredState,
    last: Option<Meta>,
    change: &Change,
    publication: &str,
) -> Meta {
    let format = change
        .format
        .or_else(|| last.as_ref().map(|meta| meta.format))
        .or_else(|| Format::of_file(name.doc()))
        .unwrap_or(Format::Text);

    Meta {
        // `last` is from the history if the document was deleted, so no version number is used
        // twice.
        version: last.map_or(0, |meta| meta.version) + 1,
        format,
        sha256: sha256(&change.content),
        author: change.author.clone(),
        comment: change.comment.clone(),
        at_ms: unix_millis(),
        schema: stored.schema.is_some(),
        publication: publication.to_owned(),
    }
}

/// Checks the rules for new content: it must be UTF-8, and JSON must have no duplicate keys.
///
/// Earlier releases did not check these rules, so content that was published before may violate
/// them.
pub(super) fn check_new_content(
    name: &DocumentName,
    format: Format,
    content: &Bytes,
) -> Result<()> {
    format.parse_new(name.doc(), content)?;
    check_utf8(name, format, content)
}

pub(super) fn check_utf8(name: &DocumentName, format: Format, content: &Bytes) -> Result<()> {
    // Readers get documents as UTF-8. UTF-16 without a byte-order mark can be valid UTF-8 that has
    // null characters, which only plain text may have.
    let is_utf16 = format != Format::Text && content.contains(&0);
    if is_utf16 || std::str::from_utf8(content).is_err() {
        return Err(Error::Unreadable {
            document: name.doc().to_owned(),
            line: 0,
            column: 0,
            reason: "not UTF-8: save the document as UTF-8 before you publish it",
        });
    }
    Ok(())
}

/// Checks that a document can be parsed, has no damaged sealed values, and satisfies its schema.
pub(super) fn check_content(
    name: &DocumentName,
    format: Format,
    content: &Bytes,
    schema: Option<&KeyValueView>,
) -> Result<()> {
    let parsed = format.parse(name.doc(), content)?;
    for value in parsed.values() {
        seal::check_envelopes(value)?;
    }
    match schema {
        Some(schema) => Schema::parse(&schema.value)?.check_document(name.doc(), format, &parsed),
        None => Ok(()),
    }
}

/// The condition that a document's key has not changed since it was read.
pub(super) fn unchanged(name: &DocumentName, kind: KeyKind, kv: &Option<KeyValueView>) -> Compare {
    let mod_revision = kv.as_ref().map_or(0, |kv| kv.mod_revision);
    request::modified_at(name.key(kind), mod_revision)
}

fn transaction(
    name: &DocumentName,
    stored: &StoredState,
    entry: &HistoryEntry,
    content: &Bytes,
    last_to_delete: u64,
    extra: &TxnPart,
) -> Result<TxnRequest> {
    let meta = &entry.meta;
    let mut compare = vec![
        unchanged(name, KeyKind::Document, &stored.content),
        unchanged(name, KeyKind::Meta, &stored.meta),
        unchanged(name, KeyKind::Schema, &stored.schema),
    ];
    if stored.meta.is_none() {
        // If the document is published and deleted in the meantime, the other conditions hold
        // again. But the history then has this version.
        compare.push(request::absent(name.history_key(meta.version)));
    }
    compare.extend(extra.compare.iter().cloned());

    let history = encode(entry, content);
    let encoded = serde_json::to_vec(entry).ok().zip(history);
    // Cannot fail: metadata has only strings and numbers.
    let (meta_json, history) = encoded.ok_or(Error::Closed)?;
    let mut success = vec![
        request::put(name.key(KeyKind::Document), content.clone()).op(),
        request::put(name.key(KeyKind::Meta), meta_json).op(),
    ];
    if content.len() <= PUBLISHED_BYTES_MAX {
        success.push(request::put(name.history_key(meta.version), history).op());
    }

    if last_to_delete > 0 {
        let delete_expired = DeleteRangeRequest {
            key: name.history_key(0).into(),
            range_end: name.history_key(last_to_delete + 1).into(),
            prev_kv: false,
        };
        success.push(delete_expired.op());
    }

    success.extend(extra.operations.iter().cloned());
    Ok(TxnRequest {
        compare,
        success,
        failure: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_utf8_without_duplicate_keys_is_published() {
        let name = DocumentName::new("prod", "shop", "app").unwrap();
        let check = |format, text: &[u8]| {
            let content = Bytes::copy_from_slice(text);
            check_new_content(&name, format, &content).map_err(|error| error.to_string())
        };

        let utf16 =
            |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
        for (format, text, reason) in [
            (Format::Properties, utf16("a=1"), "not UTF-8"),
            (Format::Yaml, utf16("\u{feff}a: 1"), "not UTF-8"),
            (
                Format::Json,
                br#"{"a": 1, "a": 2}"#.to_vec(),
                "duplicate key",
            ),
        ] {
            let error = check(format, &text).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
        assert_eq!(check(Format::Yaml, b"\xef\xbb\xbfa: 1\r\n"), Ok(()));
        assert_eq!(check(Format::Text, b"a\0"), Ok(()));
    }

    #[test]
    fn a_new_document_does_not_replace_a_version_in_the_history() {
        let name = DocumentName::new("prod", "shop", "app").unwrap();
        let stored = StoredState {
            content: None,
            meta: None,
            schema: None,
        };

        let change = Change {
            content: Bytes::from_static(b"a"),
            ..Change::default()
        };
        let meta = next_meta(&name, &stored, None, &change, "4f");

        let extra = TxnPart::default();
        let txn = transaction(
            &name,
            &stored,
            &HistoryEntry::new(meta, None),
            &change.content,
            0,
            &extra,
        )
        .unwrap();

        let is_new = request::absent(name.history_key(1));
        assert!(txn.compare.contains(&is_new));
    }

    #[test]
    fn a_document_of_another_program_is_not_reported_as_missing() {
        let name = DocumentName::new("prod", "shop", "app").unwrap();
        let stored = StoredState {
            content: Some(KeyValueView::default()),
            meta: None,
            schema: None,
        };
        let error = conflict(&name, &stored).to_string();
        assert!(error.contains("has no published version"), "{error}");
    }
}
