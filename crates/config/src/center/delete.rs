//! Deleting documents.

use std::slice;

use catena_client::{
    pb::{KeyValue, RequestOp},
    request::{self, Operation},
};
use catena_runtime::unix_millis;

use super::{
    ConfigCenter, Deletion, ExpectedVersion, HISTORY_MAX,
    config_center::not_found,
    edit::{Edit, Publication, Update},
    publish::{ATTEMPTS_MAX, conflict, expects},
};
use crate::{DocumentName, Error, Result};

/// The characters that are kept of a claimed author, and of a comment. All deletions of a document share one key.
const TEXT_CHARS_MAX: usize = 256;

impl ConfigCenter {
    /// Deletes a document and its gray rules. Its history and its schema stay: a later publication
    /// continues the version numbers, and must satisfy the schema.
    pub async fn delete(&self, name: &DocumentName, expected: ExpectedVersion) -> Result<()> {
        self.delete_by(name, "", expected).await
    }

    /// Like [`delete`](Self::delete), with the name that the client claims.
    pub async fn delete_by(
        &self,
        name: &DocumentName,
        author: &str,
        expected: ExpectedVersion,
    ) -> Result<()> {
        self.check_writable(name.app().ns()).await?;
        let publication = Publication {
            author: &shortened(author),
            ..Publication::default()
        };

        // The create revision of the document that an earlier attempt has tried to delete.
        let mut created_at = None;
        for _ in 0..ATTEMPTS_MAX {
            let (stored, _) = self.read(name).await?;
            let content = stored.content.as_ref();
            let found = content.map(|content| content.create_revision);
            if created_at.is_some() && found != created_at {
                // An earlier attempt may have succeeded although its response was lost. A document
                // that was published since then is a new one.
                return Ok(());
            }
            if found.is_none() {
                return Err(not_found(name));
            }
            if !expects(expected)(&stored) {
                return Err(conflict(name, &stored));
            }

            self.complete_history(name, &stored).await?;
            let edit = Edit {
                name: name.clone(),
                stored,
                content: Update::Delete,
                schema: Update::Keep,
            };
            let prepared = self.prepare(slice::from_ref(&edit), &publication).await?;

            created_at = found;
            if self.send(prepared.into_txn_of(&edit)).await? {
                return Ok(());
            }
        }

        let (stored, _) = self.read(name).await?;
        Err(conflict(name, &stored))
    }

    /// The deletions of a document, latest first.
    pub(super) async fn deletions(&self, name: &DocumentName) -> Result<Vec<Deletion>> {
        let response = self.kv.range(request::get(name.deletions_key())).await?;
        let stored = response.kvs.first().map(KeyValue::view).unwrap_or_default();
        Ok(serde_json::from_slice(&stored.value).unwrap_or_default())
    }

    /// The operation that adds a deletion to the history. It needs no condition of its own, because any other
    /// deletion also changes the document.
    pub(super) async fn deletion_record(
        &self,
        name: &DocumentName,
        version: u64,
        publication: &Publication<'_>,
    ) -> Result<RequestOp> {
        let mut deletions = self.deletions(name).await?;
        let deletion = Deletion {
            version,
            at_ms: unix_millis(),
            author: shortened(publication.author),
            comment: shortened(publication.comment),
            verified_author: self.verified_author.clone(),
        };
        deletions.insert(0, deletion);
        deletions.truncate(HISTORY_MAX as usize);

        // Cannot fail: a deletion has only strings and numbers.
        let value = serde_json::to_vec(&deletions).map_err(|_never| Error::Closed)?;
        Ok(request::put(name.deletions_key(), value).op())
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}
