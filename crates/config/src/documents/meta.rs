//! Metadata of documents, and the encoding of versions in the history.

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::Format;

/// The metadata of a version of a document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    /// Increases by one with each publication.
    pub version: u64,
    /// The document's format.
    pub format: Format,
    /// SHA-256 digest of the content, in hexadecimal.
    pub sha256: String,
    /// The name that the publisher has claimed. [`HistoryEntry`](crate::center::HistoryEntry) has the
    /// verified one.
    #[serde(default)]
    pub author: String,
    /// Why it was published.
    #[serde(default)]
    pub comment: String,
    /// Time of publication, in milliseconds since 1970.
    pub at_ms: u64,
    /// Whether the version was checked against a schema.
    #[serde(default)]
    pub schema: bool,
    /// Random id of the publication. It tells a publisher that got no response whether its
    /// transaction succeeded.
    #[serde(default)]
    pub publication: String,
}

/// The start of [`Meta::publication`] for the documents of an apply.
const APPLY_PREFIX: &str = "apply-";

/// The value of [`Meta::publication`] for all documents of the apply with this id.
pub(crate) fn publication_of_apply(id: u64) -> String {
    format!("{APPLY_PREFIX}{id:016x}")
}

/// The opposite of [`publication_of_apply`]. `None` for other publications.
pub(crate) fn apply_of_publication(publication: &str) -> Option<u64> {
    u64::from_str_radix(publication.strip_prefix(APPLY_PREFIX)?, 16).ok()
}

impl Meta {
    /// The id of the apply that has published this version, if one has.
    pub(crate) fn apply(&self) -> Option<u64> {
        apply_of_publication(&self.publication)
    }
}

/// A version of a document. `Debug` omits the content.
#[derive(Clone, PartialEq, Eq)]
pub struct DocumentVersion {
    /// The metadata.
    pub meta: Meta,
    /// The document.
    pub content: Bytes,
}

impl std::fmt::Debug for DocumentVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DocumentVersion")
            .field("meta", &self.meta)
            .finish_non_exhaustive()
    }
}

/// Encodes a version for the history: metadata as JSON, a line feed, then the content unchanged.
pub(crate) fn encode(meta: &impl Serialize, content: &[u8]) -> Option<Bytes> {
    let mut encoded = serde_json::to_vec(meta).ok()?;
    encoded.push(b'\n');
    encoded.extend_from_slice(content);
    Some(encoded.into())
}

/// Decodes the result of [`encode`].
pub(crate) fn decode(encoded: &Bytes) -> Option<DocumentVersion> {
    let end = encoded.iter().position(|byte| *byte == b'\n')?;
    Some(DocumentVersion {
        meta: serde_json::from_slice(&encoded[..end]).ok()?,
        content: encoded.slice(end + 1..),
    })
}

/// The SHA-256 digest in hexadecimal.
pub(crate) fn sha256(content: &[u8]) -> String {
    catena_util::hex(digest(&SHA256, content).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_entries_round_trip() {
        let meta = Meta {
            version: 7,
            format: Format::Text,
            sha256: sha256(b"a\nb"),
            author: "a".to_owned(),
            comment: "line\nfeed".to_owned(),
            at_ms: 5,
            schema: false,
            publication: String::new(),
        };

        let content = Bytes::from_static(b"\n a\nb\r\n\0");
        let encoded = encode(&meta, &content).unwrap();
        assert_eq!(decode(&encoded), Some(DocumentVersion { meta, content }));
        assert_eq!(decode(&Bytes::from_static(b"{}\nx")), None);
        assert_eq!(
            sha256(b""),
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
        );
    }
}
