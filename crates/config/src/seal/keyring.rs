//! [`Keyring`]: the keys with which a process seals and unseals values, and signs texts.

use std::{collections::BTreeMap, fmt, sync::Arc};

use base64::{Engine, prelude::BASE64_STANDARD};
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac::{self, HMAC_SHA256},
};

use super::{
    SealError,
    envelope::{Envelope, FORMAT},
};
use crate::{
    DocumentName, Error, Result,
    documents::{check_name, sha256},
    error::check_limit,
};

/// Size of a key, in bytes.
const KEY_BYTES: usize = 32;

/// The longest secret. A certificate chain with its private key fits.
pub(super) const SECRET_BYTES_MAX: usize = 64 * 1024;

/// The most keys of one process: current and previous keys, for several applications.
const KEYS_MAX: usize = 64;

/// Length of the ids that are derived from a key.
const FINGERPRINT_CHARS: usize = 8;

/// A set of keys. The first key seals and signs, and all keys unseal and verify. `Debug` shows only
/// their ids.
#[derive(Clone, Default)]
pub struct Keyring {
    keys: Arc<BTreeMap<String, Key>>,
    /// The id of the key that seals and signs; `None` if there are no keys.
    pub(super) sealing_key: Option<String>,
}

/// A key of the keyring.
struct Key {
    /// Seals and unseals values.
    sealing: LessSafeKey,
    /// Signs and verifies texts.
    signing: hmac::Key,
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.keys.keys()).finish()
    }
}

impl Keyring {
    /// Parses keys from a text.
    ///
    /// Keys are separated by white space. Each is `{id}:{base64 of 32 bytes}`, or only the base64
    /// part, in which case the id is derived from the key. `#` starts a comment that extends to the
    /// end of the line.
    pub fn parse(text: &str) -> Result<Self> {
        let (mut keys, mut sealing_key) = (BTreeMap::new(), None);
        for (index, line) in text.lines().enumerate() {
            let fault = |reason| Error::Unreadable {
                document: "keys".to_owned(),
                line: index + 1,
                column: 1,
                reason,
            };

            let line = line.split('#').next().unwrap_or_default();
            for word in line.split_whitespace().map(catena_text::trim) {
                let (id, secret) = match word.split_once(':') {
                    Some((id, secret)) => (Some(id), secret),
                    None => (None, word),
                };
                let bytes = BASE64_STANDARD.decode(secret).ok();
                let bytes = bytes.and_then(|bytes| <[u8; KEY_BYTES]>::try_from(bytes).ok());
                let bytes = bytes.ok_or_else(|| fault("a key is 32 bytes in base64"))?;
                let id = id.map_or_else(|| fingerprint(&bytes), str::to_owned);
                check_name("key", &id).map_err(|_name| {
                    fault("the id of a key is 1 to 128 characters of a-z, 0-9, '-', '.' and '_'")
                })?;
                sealing_key.get_or_insert_with(|| id.clone());

                if keys.insert(id, Key::new(&bytes)).is_some() {
                    return Err(fault("another key before it has the same id"));
                }
                check_limit("keys", keys.len(), KEYS_MAX)?;
            }
        }

        Ok(Self {
            keys: Arc::new(keys),
            sealing_key,
        })
    }

    /// Generates a key, in the form that [`parse`](Self::parse) reads. Its id is the start of its
    /// digest, so that two keys have different ids.
    pub fn generate() -> String {
        let bytes: [u8; KEY_BYTES] = rand::random();
        format!("{}:{}", fingerprint(&bytes), BASE64_STANDARD.encode(bytes))
    }

    /// The ids of the keys.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.keys.keys().map(String::as_str)
    }

    /// Seals a secret for one place in one document.
    ///
    /// `path` is the path as in [`Config::get`](crate::Config::get); in a plain text document it is
    /// the document's name.
    pub fn seal(&self, name: &DocumentName, path: &str, secret: &str) -> Result<String> {
        let found = self.sealing_key.as_ref();
        let found = found.and_then(|id| Some((id, self.keys.get(id)?)));
        let (id, key) = found.ok_or_else(|| Error::Sealed {
            path: path.to_owned(),
            fault: SealError::NO_SEALING_KEY,
        })?;
        check_limit("bytes of a secret", secret.len(), SECRET_BYTES_MAX)?;

        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut sealed = secret.as_bytes().to_vec();
        let aad = Aad::from(format!("{name}/{path}"));
        let key = &key.sealing;
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut sealed)
            .expect("AES-GCM encrypts up to 64 GiB");

        let content = BASE64_STANDARD.encode([&nonce[..], &sealed].concat());
        Ok(format!("{FORMAT}{id}:{content}"))
    }

    /// Returns the secret that [`seal`](Self::seal) has sealed for this place, for a value that is
    /// stored outside of documents.
    #[doc(hidden)]
    pub fn unseal_at(&self, name: &DocumentName, path: &str, sealed: &str) -> Result<String> {
        let envelope = Envelope::parse(sealed).unwrap_or(Err(SealError::Damaged));
        let secret = envelope.and_then(|it| self.unseal(&it, format!("{name}/{path}")));
        secret.map_err(|fault| Error::Sealed {
            path: path.to_owned(),
            fault,
        })
    }

    /// Signs a text with HMAC-SHA256, before it is stored where others could change it. Returns the
    /// text with its signature, or `None` if there are no keys. The signature is valid only for the
    /// same `purpose`, such as the key under which the text is stored.
    pub fn sign(&self, purpose: &str, text: &str) -> Option<String> {
        let id = self.sealing_key.as_ref()?;
        let tag = hmac::sign(&self.keys.get(id)?.signing, &signed_bytes(purpose, text));
        Some(format!("{id}:{}:{text}", BASE64_STANDARD.encode(tag)))
    }

    /// Returns the text without its signature. `None` unless [`sign`](Self::sign) has signed it for
    /// the same purpose with one of these keys.
    pub fn verify<'a>(&self, purpose: &str, signed: &'a str) -> Option<&'a str> {
        let (id, rest) = signed.split_once(':')?;
        let (tag, text) = rest.split_once(':')?;
        let tag = BASE64_STANDARD.decode(tag).ok()?;
        let key = &self.keys.get(id)?.signing;
        let verified = hmac::verify(key, &signed_bytes(purpose, text), &tag);
        verified.is_ok().then_some(text)
    }

    pub(super) fn unseal(
        &self,
        envelope: &Envelope<'_>,
        associated_data: String,
    ) -> Result<String, SealError> {
        let id = envelope.id.to_owned();
        let Some(key) = self.keys.get(&id) else {
            let known = self.keys.keys().cloned().collect();
            return Err(SealError::NoKey { id, known });
        };

        let (nonce, sealed) = envelope.content.split_at(NONCE_LEN);
        let secret = Nonce::try_assume_unique_for_key(nonce).and_then(|nonce| {
            let mut sealed = sealed.to_vec();
            let secret =
                key.sealing
                    .open_in_place(nonce, Aad::from(associated_data), &mut sealed)?;
            Ok(String::from_utf8(secret.to_vec()))
        });

        // Only strings are sealed, so bytes that are not UTF-8 are not a secret that was sealed
        // here.
        match secret {
            Ok(Ok(text)) => Ok(text),
            Ok(Err(_)) | Err(_) => Err(SealError::decryption_failed(id)),
        }
    }
}

impl Key {
    fn new(secret: &[u8; KEY_BYTES]) -> Self {
        let sealing = UnboundKey::new(&AES_256_GCM, secret);
        let sealing = sealing.expect("the key has the length of AES-256 keys");
        // The HMAC key is derived, because a key should be used with only one algorithm.
        let signing = hmac::sign(&hmac::Key::new(HMAC_SHA256, secret), b"catena signing key");
        Self {
            sealing: LessSafeKey::new(sealing),
            signing: hmac::Key::new(HMAC_SHA256, signing.as_ref()),
        }
    }
}

/// The input of a signature. It contains the length of the purpose, so that different purposes and
/// texts never give the same input.
fn signed_bytes(purpose: &str, text: &str) -> Vec<u8> {
    let length = (purpose.len() as u64).to_be_bytes();
    [&length, purpose.as_bytes(), text.as_bytes()].concat()
}

fn fingerprint(key: &[u8]) -> String {
    let mut digest = sha256(&[b"configuration key ", key].concat());
    digest.truncate(FINGERPRINT_CHARS);
    digest
}
