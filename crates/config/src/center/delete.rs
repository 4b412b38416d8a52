//! Deleting documents.

use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};

use super::{
    ConfigCenter, ExpectedVersion,
    config_center::not_found,
    publish::{ATTEMPTS_MAX, conflict, expects, unchanged},
};
use crate::{DocumentName, Result, documents::KeyKind};

impl ConfigCenter {
    /// Deletes a document and its gray rules. Its history and its schema stay: a later publication
    /// continues the version numbers, and must satisfy the schema.
    pub async fn delete(&self, name: &DocumentName, expected: ExpectedVersion) -> Result<()> {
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
            let gray_rules = request::delete_prefix(name.prefix(KeyKind::Gray));
            let txn = TxnRequest {
                compare: vec![
                    unchanged(name, KeyKind::Document, &stored.content),
                    unchanged(name, KeyKind::Meta, &stored.meta),
                ],
                success: vec![
                    request::delete(name.key(KeyKind::Document)).op(),
                    request::delete(name.key(KeyKind::Meta)).op(),
                    gray_rules.op(),
                ],
                failure: Vec::new(),
            };
            created_at = found;
            if self.send(txn).await? {
                return Ok(());
            }
        }
        let (stored, _) = self.read(name).await?;
        Err(conflict(name, &stored))
    }
}
