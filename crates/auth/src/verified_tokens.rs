//! [`VerifiedTokens`]: a cache, so that most requests need neither a signature check nor JSON.

use quick_cache::{Weighter, sync::Cache};

use crate::{Identity, token::InvalidToken};

/// The expected number of tokens in the cache.
const TOKENS: usize = 100_000;

/// The largest size of the cache, in bytes.
const BYTES_MAX: u64 = 64 << 20;

/// The approximate size of an entry without its texts, in bytes.
const ENTRY_BYTES: usize = 300;

/// The approximate size of a scope without its text, in bytes.
const SCOPE_BYTES: usize = 60;

/// How long a token stays in the cache, in seconds. It is then verified again, because its issuer
/// may have withdrawn the key.
const AGE_SECS_MAX: u64 = 60;

/// The identities in recently verified tokens. All times are in seconds since 1970.
///
/// The keys are whole tokens, because comparing them takes less time than calculating a secure hash.
pub(crate) struct VerifiedTokens(Cache<String, Entry, EntryWeighter>);

#[derive(Clone)]
struct Entry {
    identity: Identity,
    verified_at: i64,
}

impl Entry {
    fn is_current(&self, now: i64) -> bool {
        // `abs_diff` also covers a clock that was set back.
        now.abs_diff(self.verified_at) <= AGE_SECS_MAX && now < self.identity.claims().expires
    }
}

/// Limits the cache by the size of its entries.
#[derive(Clone)]
struct EntryWeighter;

impl Weighter<String, Entry> for EntryWeighter {
    fn weight(&self, token: &String, Entry { identity, .. }: &Entry) -> u64 {
        let scopes = identity.scopes().iter();
        let scopes: usize = scopes.map(|scope| SCOPE_BYTES + scope.len()).sum();
        let names = identity.subject().len() + identity.issuer().len();
        (ENTRY_BYTES + token.len() + names + scopes + identity.claims().all.len()) as u64
    }
}

impl VerifiedTokens {
    pub(crate) fn new() -> Self {
        Self(Cache::with_weighter(TOKENS, BYTES_MAX, EntryWeighter))
    }

    /// The identity in a token that was verified recently, and has not expired.
    pub(crate) fn get(&self, token: &str, now: i64) -> Option<Identity> {
        let entry = self.0.get(token)?;
        entry.is_current(now).then_some(entry.identity)
    }

    /// Like [`get`](Self::get), but calls `verify` for other tokens. Concurrent calls with the same
    /// token share one verification.
    pub(crate) fn get_or_verify(
        &self,
        token: &str,
        now: i64,
        verify: impl FnOnce() -> Result<Identity, InvalidToken>,
    ) -> Result<Identity, InvalidToken> {
        if self
            .0
            .peek(token)
            .is_some_and(|entry| !entry.is_current(now))
        {
            self.0.remove(token);
        }
        let entry = self.0.get_or_insert_with(token, || {
            verify().map(|identity| Entry {
                identity,
                verified_at: now,
            })
        });
        Ok(entry?.identity)
    }

    /// Adds a token that another process has verified.
    pub(crate) fn insert(&self, token: &str, identity: Identity, verified_at: i64) {
        let entry = Entry {
            identity,
            verified_at,
        };
        self.0.insert(token.to_owned(), entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::VerifiedClaims;

    fn identity(expires: i64) -> Identity {
        Identity::new(VerifiedClaims {
            user_id: String::new(),
            subject_claim: None,
            imitates_prefix: false,
            issuer: "shop".to_owned(),
            subject: "ann".to_owned(),
            scopes: Vec::new(),
            expires,
            token_revocation_id: None,
            session_revocation_id: None,
            subject_stamps: None,
            all: Default::default(),
        })
    }

    #[test]
    fn a_token_is_verified_again_after_a_minute_or_when_it_expires() {
        for (expires, now, is_cached) in [(99, 60, true), (99, 61, false), (30, 30, false)] {
            let cache = VerifiedTokens::new();
            cache
                .get_or_verify("a", 0, || Ok(identity(expires)))
                .unwrap();
            assert_eq!(cache.get("a", now).is_some(), is_cached);
            let again = cache.get_or_verify("a", now, || Err(InvalidToken::Signature));
            assert_eq!(again.is_ok(), is_cached);
        }
    }

    #[test]
    fn large_tokens_do_not_exceed_the_limit() {
        const TOKEN_BYTES: usize = 64 << 10;
        let cache = VerifiedTokens::new();
        let padding = "a".repeat(TOKEN_BYTES);
        let fitting = BYTES_MAX as usize / TOKEN_BYTES;
        for number in 0..2 * fitting {
            cache.insert(&format!("{number}{padding}"), identity(99), 0);
        }
        assert!((1..=fitting).contains(&cache.0.len()));
    }
}
