//! The simple tokens that were issued recently.
//!
//! The table lets every member recognise a token that another member has issued. A member that has
//! seen a token in use extends its life in its own memory, so the table keeps a token only for its
//! first period.

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::AuthInfo;
use crate::{
    backend::{Bucket, Change},
    codec,
};

/// The beginning of the keys of tokens in [`Bucket::Auth`].
const KEY_PREFIX: &[u8] = b"token/";

/// Maximum number of tokens: those of 200 logins a second, for the default lifetime of five
/// minutes. They take about 10 MB.
const TOKENS_MAX: usize = 1 << 16;

/// Maximum number of tokens that one login removes. Any number above 1 empties the table over time,
/// and a small one keeps the command short.
const REMOVALS_MAX: usize = 16;

/// Identifies a simple token without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenId {
    /// The last second, since the Unix epoch, in which the token can be used for the first time.
    pub expires_at: u64,
    /// SHA-256 of the token.
    pub digest: [u8; 32],
}

/// The records of the tokens. They are ordered by the time of expiry.
#[derive(Clone, Default)]
pub(super) struct Tokens {
    records: OrdMap<Bytes, Bytes>,
}

/// Whether a key of [`Bucket::Auth`] is that of a token.
pub(crate) fn is_token_key(key: &[u8]) -> bool {
    key.starts_with(KEY_PREFIX)
}

fn record_key(expires_at: u64, digest: &[u8]) -> Bytes {
    let parts = [KEY_PREFIX, &expires_at.to_be_bytes(), digest];
    parts.concat().into()
}

impl Tokens {
    pub(super) fn get(&self, id: &TokenId) -> Option<AuthInfo> {
        let record = self.records.get(&record_key(id.expires_at, &id.digest))?;
        codec::decode(record).ok()
    }

    /// Adds a token. Removes some that have expired before `now`, and the oldest one if the table
    /// is full.
    pub(super) fn insert(&mut self, id: &TokenId, login: &AuthInfo, now: u64) -> Vec<Change> {
        let mut changes = Vec::new();
        let first_valid = record_key(now, &[]);
        while changes.len() < REMOVALS_MAX
            && let Some((oldest, _)) = self.records.get_min().cloned()
            && (oldest < first_valid || self.records.len() >= TOKENS_MAX)
        {
            self.records.remove(&oldest);
            changes.push(Change::Delete(Bucket::Auth, oldest));
        }
        let (key, value) = (record_key(id.expires_at, &id.digest), codec::encode(login));
        self.records.insert(key.clone(), value.clone());
        changes.push(Change::Put(Bucket::Auth, key, value));
        changes
    }

    pub(super) fn records(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let records = self.records.iter();
        records.map(|(key, value)| (key.clone(), value.clone()))
    }

    pub(super) fn restore(&mut self, key: &[u8], value: &[u8]) {
        self.records
            .insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_table_drops_the_oldest_token() {
        let id = |expires_at| TokenId {
            expires_at,
            digest: [7; 32],
        };
        let login = AuthInfo {
            user: "alice".into(),
            auth_revision: 2,
        };

        let mut tokens = Tokens::default();
        for expires_at in 0..=TOKENS_MAX as u64 {
            tokens.insert(&id(expires_at), &login, 0);
        }
        assert_eq!(tokens.records.len(), TOKENS_MAX);
        assert_eq!(tokens.get(&id(0)), None);
        assert_eq!(tokens.get(&id(1)), Some(login));
    }
}
