//! Reading and setting the schema of a document.

use std::slice;

use bytes::Bytes;
use catena_client::request;

use super::Schema;
use crate::{
    ConfigCenter, DocumentName, Format, Result,
    center::{
        edit::{Edit, Publication, Update},
        publish::{ATTEMPTS_MAX, conflict},
    },
    documents::KeyKind,
    error::check_limit,
};

/// The largest schema.
pub const SCHEMA_BYTES_MAX: usize = 256 * 1024;

impl Schema {
    /// Parses a schema that is about to be stored.
    pub(crate) fn parse_new(bytes: &[u8]) -> Result<Self> {
        check_limit("bytes in a schema", bytes.len(), SCHEMA_BYTES_MAX)?;
        // If a keyword occurs twice, `parse` uses only the last one.
        Format::Json.parse_new("schema", bytes)?;
        Self::parse(bytes)
    }
}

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
        self.check_writable(name.app().ns()).await?;
        let Some(bytes) = schema else {
            let key = name.key(KeyKind::Schema);
            self.kv.delete_range(request::delete(key)).await?;
            return Ok(());
        };

        let publication = Publication::default();
        for _ in 0..ATTEMPTS_MAX {
            let edit = Edit {
                name: name.clone(),
                stored: self.read(name).await?.0,
                content: Update::Keep,
                schema: Update::Set(Bytes::copy_from_slice(bytes)),
            };
            let prepared = self.prepare(slice::from_ref(&edit), &publication).await?;
            if self.send(prepared.into_txn_of(&edit)).await? {
                return Ok(());
            }
        }

        let (stored, _) = self.read(name).await?;
        Err(conflict(name, &stored))
    }
}
