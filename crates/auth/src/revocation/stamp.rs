//! [`RevocationId`] and [`Stamp`]: how a revocation names its tokens.

use std::sync::atomic::AtomicU64;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

/// The length of the hash. With 128 bits, no two tokens get the same id.
const ID_BYTES: usize = 16;

/// Identifies what is revoked: one token, or the tokens of a session, an account or a subject.
///
/// It is a hash, because ids that other issuers choose can be long and contain any characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize, Serialize)]
pub(crate) struct RevocationId([u8; ID_BYTES]);

impl RevocationId {
    /// `kind` is the name of the claim that contains the id: `jti` or `sid`.
    pub(crate) fn new(kind: &str, issuer: &str, id: &str) -> Self {
        let mut hash = Context::new(&SHA256);
        for part in [kind, issuer, id] {
            // With the lengths, different parts never give the same input.
            hash.update(&(part.len() as u64).to_be_bytes());
            hash.update(part.as_bytes());
        }
        let mut bytes = [0; ID_BYTES];
        bytes.copy_from_slice(&hash.finish().as_ref()[..ID_BYTES]);
        Self(bytes)
    }

    /// The id with which a change of an account revokes its tokens.
    pub(crate) fn of_account(name: &str) -> Self {
        Self::new("account", "", name)
    }

    /// The id with which an operator revokes the tokens of a subject.
    pub(crate) fn of_subject(subject: &str) -> Self {
        Self::new("sub", "", subject)
    }

    /// The stamp of a token of this generation.
    pub(crate) fn at(self, generation: u64) -> Stamp {
        Stamp {
            id: self,
            generation,
        }
    }

    /// The last part of its key in the store.
    pub(crate) fn to_key(self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.0)
    }

    pub(crate) fn from_key(text: &[u8]) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        bytes.try_into().ok().map(Self)
    }
}

/// One way to revoke a token: with a revocation that has this id and a higher generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Stamp {
    pub(crate) id: RevocationId,
    pub(crate) generation: u64,
}

/// Which revocations of its account and its subject a token comes after.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct TokenGenerations {
    pub(crate) account: u64,
    pub(crate) subject: u64,
}

impl TokenGenerations {
    /// For a token that was signed without the store, and so has only its time.
    pub(crate) fn at(issued_ms: u64) -> Self {
        Self {
            account: issued_ms,
            subject: issued_ms,
        }
    }

    pub(crate) fn stamps(self, name: &str) -> [Stamp; 2] {
        [
            RevocationId::of_account(name).at(self.account),
            RevocationId::of_subject(name).at(self.subject),
        ]
    }
}

/// All ways to revoke one token.
pub(crate) struct RevocableToken {
    stamps: Vec<Stamp>,
    /// The last version of the revoked ids that did not revoke the token.
    pub(super) unrevoked_in: AtomicU64,
}

impl RevocableToken {
    /// A token with its own id, the id of its session, and the stamps for its account and subject.
    pub(crate) fn new(
        token: Option<RevocationId>,
        session: Option<RevocationId>,
        subject: Option<[Stamp; 2]>,
    ) -> Self {
        let ids = token.into_iter().chain(session);
        let mut stamps: Vec<_> = ids.map(|id| id.at(0)).collect();
        stamps.extend(subject.into_iter().flatten());

        Self {
            stamps,
            unrevoked_in: AtomicU64::new(0),
        }
    }

    pub(crate) fn stamps(&self) -> impl Iterator<Item = Stamp> {
        self.stamps.iter().copied()
    }
}
