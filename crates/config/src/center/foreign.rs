//! Documents that other programs parse, such as clients of Nacos. Their parsers accept more than ours, such as
//! comments in JSON, so these documents are stored unchecked. Internal: this interface can change in any release.

use std::collections::BTreeMap;

use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};

use super::{
    ConfigCenter, HistoryEntry, PUBLISHED_BYTES_MAX,
    config_center::StoredState,
    edit::NewContent,
    publish::{check_content, check_new_content, check_utf8},
};
use crate::{DocumentName, Format, Result, documents::encode, error::check_limit};

/// The largest of these documents. With its keys and metadata, it fits into the store's default request of 1.5 MiB.
pub const FOREIGN_BYTES_MAX: usize = 1500 * 1024;

/// Descriptions of a document, which the centre only stores. Each version inherits those of the last one.
pub type Attributes = BTreeMap<String, String>;

impl ConfigCenter {
    /// The same centre, whose publications need not be valid in their format, unless they have a schema or a
    /// parser. They set these attributes; an empty value removes one.
    #[doc(hidden)]
    #[must_use]
    pub fn for_other_programs(mut self, attributes: Attributes) -> Self {
        self.attributes = Some(attributes);
        self
    }

    /// Checks the size and the syntax of content that replaces `stored`.
    pub(super) fn check_document(
        &self,
        name: &DocumentName,
        stored: &StoredState,
        schema: Option<&[u8]>,
        format: Format,
        new: &NewContent,
    ) -> Result<()> {
        let content = &new.bytes;
        // A document that came from another program can be edited and rolled back in all ways.
        let is_foreign =
            (self.attributes.is_some() || new.was_published || stored.is_foreign(name))
                && schema.is_none()
                && !self.has_parser(name);
        let bytes_max = if is_foreign {
            FOREIGN_BYTES_MAX
        } else {
            PUBLISHED_BYTES_MAX
        };
        check_limit("bytes in a published document", content.len(), bytes_max)?;

        match (is_foreign, new.was_published) {
            (true, true) => Ok(()),
            (true, false) => check_utf8(name, format, content),
            (false, true) => check_content(name, format, content, schema),
            (false, false) => {
                check_new_content(name, format, content)?;
                check_content(name, format, content, schema)
            }
        }
    }

    /// Runs [`complete_history`](Self::complete_history) after this content was published.
    pub(super) async fn complete_history_after(
        &self,
        name: &DocumentName,
        content: &[u8],
    ) -> Result<()> {
        if content.len() > PUBLISHED_BYTES_MAX {
            let (stored, _) = self.read(name).await?;
            self.complete_history(name, &stored).await?;
        }
        Ok(())
    }

    /// Adds the current version to the history, if it is too large to be written twice in one request. That
    /// follows its publication, and is repeated before it is replaced or deleted, so a crash loses no version.
    pub(super) async fn complete_history(
        &self,
        name: &DocumentName,
        stored: &StoredState,
    ) -> Result<()> {
        if let Some(content) = stored
            .content
            .as_ref()
            .filter(|it| it.value.len() > PUBLISHED_BYTES_MAX)
            && let Some(meta) = stored.matching_meta()
            && let Some(version) = stored
                .entry()
                .and_then(|entry| encode(&entry, &content.value))
            && self.version(name, meta.version).await.is_err()
        {
            let key = name.history_key(meta.version);
            let txn = TxnRequest {
                compare: vec![request::absent(key.clone())],
                success: vec![request::put(key, version).op()],
                failure: Vec::new(),
            };
            self.send(txn).await?;
        }
        Ok(())
    }
}

impl StoredState {
    pub(super) fn entry(&self) -> Option<HistoryEntry> {
        HistoryEntry::decode(&self.meta.as_ref()?.value)
    }

    pub(super) fn attributes(&self) -> Attributes {
        self.entry()
            .map(|entry| entry.attributes)
            .unwrap_or_default()
    }

    /// Whether the current version was published, although the usual checks would refuse it.
    fn is_foreign(&self, name: &DocumentName) -> bool {
        self.content
            .as_ref()
            .zip(self.matching_meta())
            .is_some_and(|(content, meta)| {
                content.value.len() > PUBLISHED_BYTES_MAX
                    || check_content(name, meta.format, &content.value, None).is_err()
            })
    }
}
