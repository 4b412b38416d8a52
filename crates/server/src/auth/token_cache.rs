//! The tokens that this member has verified, so that a request costs one hash and one lookup.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use catena_store::Identity;
use parking_lot::RwLock;
use ring::digest::SHA256;

/// Maximum number of tokens, far above the number of clients that a member can serve. A full cache
/// takes about 10 MB.
const TOKENS_MAX: usize = 1 << 16;

/// SHA-256 of a token. Only this is kept, so a dump of memory or disk reveals no valid token.
pub(super) type Digest = [u8; 32];

pub(super) fn digest(token: &[u8]) -> Digest {
    let mut digest = [0; 32];
    digest.copy_from_slice(ring::digest::digest(&SHA256, token).as_ref());
    digest
}

/// Verified tokens. Whether the user of a token still exists is checked by the store.
#[derive(Default)]
pub(crate) struct TokenCache {
    entries: RwLock<HashMap<Digest, Entry>>,
}

struct Entry {
    identity: Identity,
    lifetime_millis: u64,
    /// Monotonic time of the verification or, for a simple token, of its last use.
    since_millis: AtomicU64,
}

impl Entry {
    fn is_valid(&self, now_millis: u64) -> bool {
        let since = self.since_millis.load(Ordering::Relaxed);
        now_millis.saturating_sub(since) < self.lifetime_millis
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl TokenCache {
    /// The identity of a token that has not expired. The lifetime of a simple token starts again.
    pub(super) fn get(&self, digest: &Digest, now: Duration) -> Option<Identity> {
        let now = millis(now);
        let entries = self.entries.read();
        let entry = entries.get(digest).filter(|entry| entry.is_valid(now))?;
        if matches!(entry.identity, Identity::Session(_)) {
            entry.since_millis.store(now, Ordering::Relaxed);
        }
        Some(entry.identity.clone())
    }

    /// Adds a token. If the cache is full, the half that has been idle longest is removed.
    pub(super) fn insert(
        &self,
        digest: Digest,
        identity: Identity,
        now: Duration,
        lifetime: Duration,
    ) {
        let mut entries = self.entries.write();
        if entries.len() >= TOKENS_MAX {
            let since = |entry: &Entry| entry.since_millis.load(Ordering::Relaxed);
            let mut times: Vec<u64> = entries.values().map(since).collect();
            let median = *times.select_nth_unstable(TOKENS_MAX / 2).1;
            entries.retain(|_, entry| since(entry) > median);
        }
        let entry = Entry {
            identity,
            lifetime_millis: millis(lifetime),
            since_millis: AtomicU64::new(millis(now)),
        };
        entries.insert(digest, entry);
    }
}

#[cfg(test)]
mod tests {
    use catena_store::AuthInfo;

    use super::*;

    fn login() -> AuthInfo {
        AuthInfo {
            user: "alice".into(),
            auth_revision: 2,
        }
    }

    #[test]
    fn use_extends_a_simple_token_but_not_a_signed_one() {
        let (cache, at) = (TokenCache::default(), Duration::from_secs);
        let (simple, signed) = (digest(b"simple"), digest(b"signed"));
        cache.insert(simple, Identity::Session(login()), at(0), at(10));
        cache.insert(signed, Identity::Signed(login()), at(0), at(10));
        let valid = |secs| [simple, signed].map(|token| cache.get(&token, at(secs)).is_some());
        assert_eq!(valid(9), [true, true]);
        assert_eq!(valid(18), [true, false]);
        assert_eq!(valid(28), [false, false]);
    }

    #[test]
    fn full_cache_keeps_the_tokens_in_use() {
        let (cache, at) = (TokenCache::default(), Duration::from_secs);
        let token = |number: u64| digest(&number.to_be_bytes());
        for number in 0..=TOKENS_MAX as u64 {
            cache.insert(
                token(number),
                Identity::Session(login()),
                at(number),
                Duration::MAX,
            );
            assert!(cache.get(&token(0), at(number)).is_some());
        }
        assert!(cache.entries.read().len() <= TOKENS_MAX / 2);
        assert!(cache.get(&token(1), at(0)).is_none());
    }
}
