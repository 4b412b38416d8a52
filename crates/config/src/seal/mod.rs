//! Sealed values: secrets that are encrypted within documents.
//!
//! A sealed value replaces a string in a document. Only processes that have the key can read the
//! secret. The store, the history and all readers of the document see this text:
//!
//! ```text
//! enc:v1:{key id}:{base64(nonce, ciphertext, tag)}
//! ```
//!
//! **Encryption** is AES-256-GCM with a random nonce for each value. A key can safely seal 2^32
//! values. The associated data is `{ns}/{app}/{doc}/{path}`, so a value can only be unsealed at the
//! place that it was sealed for. For example, `db.password` of `prod/user/app.toml` cannot be
//! copied to `motd` of the same document, where the application would show it.
//!
//! - The secret is a string. Like every string it is accepted where a number is expected. `${` has
//!   no meaning in it.
//! - Documents, history, gray rules and the last good configuration contain values in sealed form.
//!   Only [`Config::get`](crate::Config::get) and [`WatchedValue`](crate::WatchedValue) return them
//!   unsealed. Where values are shown, they are masked: `enc:v1:{key id}:***`.
//! - With the same keys, a process can sign texts that it stores elsewhere: see [`Keyring::sign`].
//! - Publishing needs no key. It checks the form of sealed values; their schema is not checked.

mod envelope;
mod error;
mod keyring;
#[cfg(test)]
mod tests;
mod unseal;

pub(crate) use envelope::{PREFIX, is_sealed};
pub use error::SealError;
pub use keyring::Keyring;
pub(crate) use unseal::{Unsealer, check_envelopes, contains_sealed, mask};
