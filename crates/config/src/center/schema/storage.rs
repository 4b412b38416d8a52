//! Reading and setting the schema of a document.

use bytes::Bytes;
use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};

use super::Schema;
use crate::{
    ConfigCenter, DocumentName, Format, Result,
    center::publish::{ATTEMPTS_MAX, conflict, unchanged},
    documents::KeyKind,
    error::check_limit,
};

/// The largest schema.
pub const SCHEMA_BYTES_MAX: usize = 256 * 1024;

impl ConfigCenter {
    /// The schema of a document, as it was set; `None` if it has none.
    pub async fn schema(&self, name: &DocumentName) -> Result<Option<Bytes>> {
        let response = self
            .kv
            .range(request::get(name.key(KeyKind::Schema)))
            .await?;
        Ok(response.kvs.first().map(|kv| kv.value()))
    }

    /// Sets the schema of a document, or removes it. The current version and each later version
    /// must satisfy the schema.
    pub async fn set_schema(&self, name: &DocumentName, schema: Option<&[u8]>) -> Result<()> {
        self.check_writable(name).await?;
        let key = name.key(KeyKind::Schema);
        let Some(bytes) = schema else {
            self.kv.delete_range(request::delete(key)).await?;
            return Ok(());
        };
        check_limit("bytes in a schema", bytes.len(), SCHEMA_BYTES_MAX)?;

        // If a keyword occurs twice, `Schema::parse` uses only the last one.
        Format::Json.parse_new("schema", bytes)?;
        let schema = Schema::parse(bytes)?;
        for _ in 0..ATTEMPTS_MAX {
            let (stored, _) = self.read(name).await?;
            if let Some(content) = &stored.content {
                let format = stored.meta_or_default(name, &content.value).format;
                let content = format.parse(name.doc(), &content.value)?;
                schema.check_document(name.doc(), format, &content)?;
            }

            let txn = TxnRequest {
                compare: vec![unchanged(name, KeyKind::Document, &stored.content)],
                success: vec![request::put(key.clone(), bytes.to_vec()).op()],
                failure: Vec::new(),
            };
            if self.kv.txn(txn).await?.succeeded {
                return Ok(());
            }
        }

        let (stored, _) = self.read(name).await?;
        Err(conflict(name, &stored))
    }
}
