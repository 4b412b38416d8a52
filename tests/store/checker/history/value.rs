//! Values. Long ones are stored as a digest.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use ring::digest::{SHA256, digest};

/// Longer values are stored as a digest.
const WHOLE_BYTES_MAX: usize = 256;

/// A value.
///
/// Two values are equal if their stored forms are equal; see [`Value::digested`].
#[derive(Clone)]
pub enum Value {
    /// The whole value.
    Whole(Bytes),
    /// The digest of a long value.
    Digest(Arc<Digest>),
}

/// The digest of a long value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Digest {
    /// The part before the first `#`.
    pub token: Bytes,
    /// Length of the value.
    pub len: u64,
    /// SHA-256 of the value in hex.
    pub sha256: String,
}

impl Value {
    /// Returns the form that a history stores: a long value is replaced by its digest.
    pub fn digested(self) -> Self {
        match self {
            Value::Whole(bytes) if bytes.len() > WHOLE_BYTES_MAX => {
                let hash = digest(&SHA256, &bytes);
                Value::Digest(Arc::new(Digest {
                    token: bytes.slice(..token_len(&bytes)),
                    len: bytes.len() as u64,
                    sha256: hash
                        .as_ref()
                        .iter()
                        .map(|byte| format!("{byte:02x}"))
                        .collect(),
                }))
            }
            short => short,
        }
    }

    /// The bytes of a whole value, or the token of a digest.
    pub fn bytes(&self) -> &Bytes {
        match self {
            Value::Whole(bytes) => bytes,
            Value::Digest(digest) => &digest.token,
        }
    }

    /// The part before the first `#`, which identifies the operation that wrote the value.
    pub fn token(&self) -> &[u8] {
        let bytes = self.bytes();
        &bytes[..token_len(bytes)]
    }

    /// Whether the value is empty.
    pub fn is_empty(&self) -> bool {
        matches!(self, Value::Whole(bytes) if bytes.is_empty())
    }
}

fn token_len(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .position(|byte| *byte == b'#')
        .unwrap_or(bytes.len())
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Value::Whole(one), Value::Whole(other)) => one == other,
            (Value::Digest(one), Value::Digest(other)) => one == other,
            (whole @ Value::Whole(bytes), digest @ Value::Digest(_))
            | (digest @ Value::Digest(_), whole @ Value::Whole(bytes)) => {
                bytes.len() > WHOLE_BYTES_MAX && whole.clone().digested() == *digest
            }
        }
    }
}

impl Eq for Value {}

impl Default for Value {
    fn default() -> Self {
        Value::Whole(Bytes::new())
    }
}

impl From<Bytes> for Value {
    fn from(bytes: Bytes) -> Self {
        Value::Whole(bytes)
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Value::Whole(text.into())
    }
}

impl From<&'static str> for Value {
    fn from(text: &'static str) -> Self {
        Value::Whole(text.into())
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Whole(bytes) => write!(f, "{:?}", String::from_utf8_lossy(bytes)),
            Value::Digest(digest) => write!(
                f,
                "{:?} and more, {} bytes",
                String::from_utf8_lossy(&digest.token),
                digest.len
            ),
        }
    }
}
