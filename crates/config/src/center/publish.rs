//! Publishing documents.

use std::{fmt, slice, time::Duration};

use bytes::Bytes;
use catena_client::{
    pb::{Compare, KeyValueView, RequestOp, TxnRequest},
    request,
};
use tokio::time::sleep;

use super::{
    ConfigCenter, HistoryEntry,
    config_center::StoredState,
    edit::{Edit, NewContent, Publication, Update},
    schema::Schema,
};
use crate::{DocumentName, Error, Format, Meta, Result, documents::KeyKind, seal};

/// Attempts to change a document, its gray rules or its schema while others change it, and to send
/// a transaction whose outcome is unknown.
pub(super) const ATTEMPTS_MAX: usize = 16;

/// The longest pause between attempts. Each pause is a random part of it.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The largest document that can be published.
///
/// A publication writes the document twice, as the current version and into the history, in one
/// request. By default a store accepts requests of up to 1.5 MiB.
pub const PUBLISHED_BYTES_MAX: usize = 700 * 1024;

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
    /// Publishes a document as the next version, and returns its metadata. If the current version has the
    /// same content and format, it stays, and its metadata is returned.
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
        self.check_writable(name.app().ns()).await?;

        let id = format!("{:032x}", rand::random::<u128>());
        let publication = Publication {
            id: &id,
            author: &change.author,
            comment: &change.comment,
            apply: None,
        };
        for _ in 0..ATTEMPTS_MAX {
            let (stored, _) = self.read(name).await?;
            self.complete_history(name, &stored).await?;
            if let Some(meta) = stored.matching_meta().filter(|meta| meta.publication == id) {
                return Ok(meta);
            }
            if !condition(&stored) {
                return Err(conflict(name, &stored));
            }

            let edit = Edit {
                name: name.clone(),
                stored,
                content: Update::Set(NewContent {
                    bytes: change.content.clone(),
                    format: change.format,
                    was_published: extra.was_published,
                }),
                schema: Update::Keep,
            };
            let prepared = self.prepare(slice::from_ref(&edit), &publication).await?;
            // Cannot fail: the edit sets the content.
            let entry = prepared.writes.iter().find_map(|write| write.entry.clone());
            let entry = entry.ok_or(Error::Closed)?;
            if extra.operations.is_empty()
                && let Some(current) = self.same_version(&edit.stored, &entry)
            {
                return Ok(current);
            }

            let mut txn = prepared.into_txn_of(&edit);
            txn.compare.extend(extra.compare.iter().cloned());
            txn.success.extend(extra.operations.iter().cloned());
            if self.send(txn).await? {
                self.complete_history_after(name, &change.content).await?;
                return Ok(entry.meta);
            }

            // Either another publisher was faster, or this transaction succeeded earlier and its
            // response was lost. In the second case, the document has this publication's id, or the
            // history has it if the document was replaced in between.
            if self.is_published(name, &entry.meta).await? {
                return Ok(entry.meta);
            }
            pause().await;
        }

        let (stored, _) = self.read(name).await?;
        Err(conflict(name, &stored))
    }

    /// The current version, if the new one would change nothing.
    fn same_version(&self, stored: &StoredState, new: &HistoryEntry) -> Option<Meta> {
        let current = stored.matching_meta()?;
        // For clients of Nacos, the comment is the description of the document.
        let has_same_description = self.attributes.is_none() || current.comment == new.meta.comment;
        let is_same = current.sha256 == new.meta.sha256
            && current.format == new.meta.format
            && stored.attributes() == new.attributes;
        (is_same && has_same_description).then_some(current)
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
                    pause().await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Whether the history has this version from this publication.
    pub(super) async fn is_published(&self, name: &DocumentName, meta: &Meta) -> Result<bool> {
        match self.version(name, meta.version).await {
            Ok(version) => Ok(version.meta.publication == meta.publication),
            Err(Error::Absent { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Waits before the next attempt.
pub(super) async fn pause() {
    sleep(PAUSE_MAX.mul_f64(rand::random())).await;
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
    schema: Option<&[u8]>,
) -> Result<()> {
    let parsed = format.parse(name.doc(), content)?;
    for value in parsed.values() {
        seal::check_envelopes(value)?;
    }
    match schema {
        Some(schema) => Schema::parse(schema)?.check_document(name.doc(), format, &parsed),
        None => Ok(()),
    }
}

/// The condition that a document's key has not changed since it was read.
pub(super) fn unchanged(name: &DocumentName, kind: KeyKind, kv: &Option<KeyValueView>) -> Compare {
    let mod_revision = kv.as_ref().map_or(0, |kv| kv.mod_revision);
    request::modified_at(name.key(kind), mod_revision)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::center::folder::EmptyStore;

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

    #[tokio::test]
    async fn a_new_document_does_not_replace_a_version_in_the_history() {
        let name = DocumentName::new("prod", "shop", "app").unwrap();
        let edit = Edit {
            name: name.clone(),
            stored: StoredState::default(),
            content: Update::Set(NewContent {
                bytes: Bytes::from_static(b"a"),
                format: None,
                was_published: false,
            }),
            schema: Update::Keep,
        };

        let center = ConfigCenter::new(Arc::new(EmptyStore));
        let publication = Publication::default();
        let prepared = center.prepare(slice::from_ref(&edit), &publication).await;
        let txn = prepared.unwrap().into_txn_of(&edit);
        assert!(
            txn.compare
                .contains(&request::modified_at(name.history_key(1), 0))
        );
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
