//! Deleting documents.

use catena_client::{
    pb::{Compare, KeyValue, RequestOp, TxnRequest},
    request::{self, Operation},
};
use catena_runtime::unix_millis;

use super::{
    ConfigCenter, Deletion, ExpectedVersion, HISTORY_MAX,
    config_center::not_found,
    invariant::Edit,
    publish::{ATTEMPTS_MAX, conflict, expects, unchanged},
};
use crate::{DocumentName, Error, Result, documents::KeyKind};

/// The characters that are kept of a claimed author. All deletions of a document share one key.
const AUTHOR_CHARS_MAX: usize = 256;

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
        self.check_writable(name).await?;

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

            self.check_deletion(name).await?;
            let others = self.check_invariant(Edit { name, new: None }).await?;
            self.complete_history(name, &stored).await?;

            let (no_other_deletion, record) = self.deletion_record(name, author).await?;
            let gray_rules = request::delete_prefix(name.prefix(KeyKind::Gray));
            let mut txn = TxnRequest {
                compare: vec![
                    unchanged(name, KeyKind::Document, &stored.content),
                    unchanged(name, KeyKind::Meta, &stored.meta),
                    no_other_deletion,
                ],
                success: vec![
                    request::delete(name.key(KeyKind::Document)).op(),
                    request::delete(name.key(KeyKind::Meta)).op(),
                    gray_rules.op(),
                    record,
                ],
                failure: Vec::new(),
            };

            txn.compare.extend(others);

            created_at = found;
            if self.send(txn).await? {
                return Ok(());
            }
        }

        let (stored, _) = self.read(name).await?;
        Err(conflict(name, &stored))
    }

    /// The deletions of a document, latest first, and the revision of their key.
    pub(super) async fn deletions(&self, name: &DocumentName) -> Result<(Vec<Deletion>, i64)> {
        let response = self.kv.range(request::get(name.deletions_key())).await?;
        let stored = response.kvs.first().map(KeyValue::view).unwrap_or_default();
        let deletions = serde_json::from_slice(&stored.value).unwrap_or_default();
        Ok((deletions, stored.mod_revision))
    }

    /// The condition and the operation that add a deletion to the history.
    async fn deletion_record(
        &self,
        name: &DocumentName,
        author: &str,
    ) -> Result<(Compare, RequestOp)> {
        let (mut deletions, revision) = self.deletions(name).await?;
        let deletion = Deletion {
            version: self.latest(name).await?.map_or(0, |meta| meta.version),
            at_ms: unix_millis(),
            author: author.chars().take(AUTHOR_CHARS_MAX).collect(),
            verified_author: self.verified_author.clone(),
        };
        deletions.insert(0, deletion);
        deletions.truncate(HISTORY_MAX as usize);

        // Cannot fail: a deletion has only strings and numbers.
        let value = serde_json::to_vec(&deletions).map_err(|_never| Error::Closed)?;
        let key = name.deletions_key();
        Ok((
            request::modified_at(key.clone(), revision),
            request::put(key, value).op(),
        ))
    }
}
