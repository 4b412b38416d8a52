//! [`RevokedIds`]: the revoked tokens and sessions that this process knows.

use std::{
    collections::{HashMap, HashSet},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use parking_lot::RwLock;
use tokio::sync::Notify;

use super::{RevocableToken, Revocation, RevocationId, open_streams::OpenStreams};

/// The generation of each revocation.
pub(super) type Generations = HashMap<RevocationId, u64>;

/// The ids of revoked tokens and sessions. A new id ends the open streams of its token or session.
#[derive(Default)]
pub(crate) struct RevokedIds {
    known: RwLock<Known>,
    /// Changes when ids are added; 0 until then. A token is looked up once for each version, so most
    /// requests do not take the lock, which all threads share.
    version: AtomicU64,
    is_loaded: AtomicBool,
    streams: OpenStreams,
    loss: Notify,
}

#[derive(Default)]
struct Known {
    /// The highest revocation that this process has seen in the store for each id.
    seen: HashMap<RevocationId, Revocation>,
    /// The ids in `seen` that the store should have, but lacks or has with a lower generation.
    lost: HashSet<RevocationId>,
    /// The revocations of the cache file. They apply until the store has been read.
    cached: Generations,
}

impl Known {
    fn generation(&self, id: RevocationId) -> u64 {
        self.seen.get(&id).map_or(0, |seen| seen.generation)
    }

    /// Notes the value of a key in the store.
    fn see(&mut self, id: RevocationId, mut stored: Revocation) {
        if stored.generation < self.generation(id) {
            self.lose(id);
            return;
        }
        if let Some(seen) = self.seen.get(&id) {
            stored.expires = stored.expires.max(seen.expires);
        }
        self.seen.insert(id, stored);
        self.lost.remove(&id);
    }

    /// Notes that the store lacks a revocation. If its end is unknown, a loss looks the same as its
    /// expiry. So it stays in this process, but is not written back.
    fn lose(&mut self, id: RevocationId) {
        if self.seen.get(&id).is_some_and(Revocation::has_known_end) {
            self.lost.insert(id);
        }
    }
}

impl RevokedIds {
    /// Whether a token, or its session, is revoked.
    pub(crate) fn contains(&self, token: &RevocableToken) -> bool {
        let version = self.version.load(Ordering::Acquire);
        if token.unrevoked_in.load(Ordering::Relaxed) == version {
            return false;
        }
        let known = self.known.read();
        let is_revoked = token.stamps().any(|stamp| {
            stamp.generation < known.generation(stamp.id)
                || Some(&stamp.generation) < known.cached.get(&stamp.id)
        });
        if !is_revoked {
            token.unrevoked_in.store(version, Ordering::Relaxed);
        }
        is_revoked
    }

    /// Whether the cache file or the store was read. Until then, any token may be revoked.
    pub(super) fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// The lowest generation that is not revoked for an id, as far as this process has seen the store.
    pub(crate) fn generation(&self, id: RevocationId) -> u64 {
        self.known.read().generation(id)
    }

    /// Starts a new version. Must be called after ids were added, with the lock still held.
    fn advance_version(&self) {
        // Versions are unique in the process, because a token can meet several authenticators.
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let version = NEXT.fetch_add(1, Ordering::Relaxed);
        self.version.store(version, Ordering::Release);
    }

    /// Waits until a token, or its session, is revoked.
    pub(crate) async fn wait_until_revoked(&self, token: &RevocableToken) {
        let stream = self.streams.add(token);
        // A revocation that arrived before the stream was added has not ended it.
        if !self.contains(token) {
            stream.wait_until_revoked().await;
        }
    }

    /// Adds a revocation that was written to the store, and ends the streams that it revokes.
    pub(super) fn insert(&self, id: RevocationId, revocation: Revocation) {
        let generation = revocation.generation;
        self.change(|known| known.see(id, revocation));
        self.streams.end([(id, generation)]);
    }

    /// Notes that a key was deleted. Its revocation stays until [`lost`](Self::lost) finds it expired.
    pub(super) fn deleted(&self, id: RevocationId) {
        self.known.write().lose(id);
        self.loss.notify_one();
    }

    /// The revocations that the store has lost. Forgets those that have expired by `now`.
    pub(super) fn lost(&self, now: i64) -> Vec<(RevocationId, Revocation)> {
        let mut known = self.known.write();
        let Known { seen, lost, .. } = &mut *known;
        let mut unexpired = Vec::new();
        lost.retain(|id| match seen.get(id) {
            Some(revocation) if revocation.remaining(now) != Some(Duration::ZERO) => {
                unexpired.push((*id, revocation.clone()));
                true
            }
            Some(_) | None => {
                seen.remove(id);
                false
            }
        });
        unexpired
    }

    /// Waits until the result of [`lost`](Self::lost) may have changed.
    pub(super) async fn wait_for_loss(&self) {
        self.loss.notified().await;
    }

    /// The content for the cache file.
    pub(super) fn snapshot(&self) -> Generations {
        let known = self.known.read();
        let mut generations = known.cached.clone();
        for (&id, seen) in &known.seen {
            let highest = generations.entry(id).or_default();
            *highest = seen.generation.max(*highest);
        }
        generations
    }

    /// Adds the content of the cache file.
    pub(super) fn load_cached(&self, generations: Generations) {
        self.change(|known| known.cached = generations);
        self.finish_load();
    }

    /// Adds the revocations of a member that may be out of date.
    pub(super) fn merge(&self, stored: HashMap<RevocationId, Revocation>) {
        self.change(|known| {
            for (id, revocation) in stored {
                known.see(id, revocation);
            }
        });
        self.finish_load();
    }

    /// Adds the result of a linearizable read. It replaces the cache file's revocations, and shows which
    /// ones the store has lost.
    pub(super) fn synchronize(&self, stored: HashMap<RevocationId, Revocation>) {
        self.change(|known| {
            let ids = known.seen.keys().copied();
            let absent: Vec<_> = ids.filter(|id| !stored.contains_key(id)).collect();
            for id in absent {
                known.lose(id);
            }
            for (id, revocation) in stored {
                known.see(id, revocation);
            }
            known.cached = Generations::new();
        });
        self.finish_load();
    }

    fn change(&self, change: impl FnOnce(&mut Known)) {
        let mut known = self.known.write();
        let lost_before = known.lost.len();
        change(&mut known);
        self.advance_version();
        if known.lost.len() > lost_before {
            self.loss.notify_one();
        }
    }

    fn finish_load(&self) {
        self.is_loaded.store(true, Ordering::Release);
        self.streams.end(self.snapshot());
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, task::Poll};

    use futures_util::poll;

    use super::*;

    fn id(name: &str) -> RevocationId {
        RevocationId::new("jti", "shop", name)
    }

    fn at(generation: u64) -> Revocation {
        Revocation {
            generation,
            expires: None,
            subject: None,
        }
    }

    fn token(name: &str, session: &str) -> RevocableToken {
        RevocableToken::new(Some(id(name)), Some(id(session)), None)
    }

    #[tokio::test]
    async fn a_revocation_ends_only_the_streams_of_its_token_or_session() {
        let revoked = RevokedIds::default();
        let (first, second) = (token("a", "one"), token("b", "one"));
        let other = token("c", "two");
        let mut first = pin!(revoked.wait_until_revoked(&first));
        let mut second = pin!(revoked.wait_until_revoked(&second));
        let mut other = pin!(revoked.wait_until_revoked(&other));
        assert_eq!(poll!(&mut first), Poll::Pending);
        assert_eq!(poll!(&mut second), Poll::Pending);
        assert_eq!(poll!(&mut other), Poll::Pending);

        revoked.insert(id("a"), at(1));
        assert_eq!(poll!(&mut first), Poll::Ready(()));
        assert_eq!(poll!(&mut second), Poll::Pending);

        revoked.synchronize(HashMap::from([(id("one"), at(1))]));
        assert_eq!(poll!(&mut second), Poll::Ready(()));
        assert_eq!(poll!(&mut other), Poll::Pending);
    }

    #[test]
    fn a_token_that_has_passed_is_looked_up_again_after_a_change() {
        let revoked = RevokedIds::default();
        let (first, second) = (token("a", "one"), token("b", "two"));
        let found = || [&first, &second].map(|token| revoked.contains(token));
        revoked.insert(id("c"), at(1));
        assert_eq!(found(), [false, false]);
        revoked.insert(id("a"), at(1));
        assert_eq!([found(), found()], [[true, false]; 2]);
        revoked.synchronize(HashMap::from([(id("two"), at(1))]));
        assert_eq!(found(), [true, true]);
    }

    /// T3.
    #[test]
    fn a_deleted_revocation_ends_only_at_its_own_time() {
        let timed = r#"{"generation":18446744073709551615,"expires":100}"#;
        for (value, now, is_revoked, is_written_back) in [
            (timed, 99, true, true),
            (timed, 100, false, false),
            (r#"{"generation":7}"#, i64::MAX, true, true),
            ("", i64::MAX, true, false),
        ] {
            let revoked = RevokedIds::default();
            revoked.insert(id("a"), Revocation::parse(value.as_bytes()));
            revoked.deleted(id("a"));
            assert_eq!(!revoked.lost(now).is_empty(), is_written_back, "{value}");
            assert_eq!(revoked.contains(&token("a", "one")), is_revoked, "{value}");
        }
    }

    #[test]
    fn an_older_copy_ends_no_revocation() {
        let revoked = RevokedIds::default();
        revoked.merge(HashMap::from([(id("a"), at(2)), (id("b"), at(1))]));
        revoked.synchronize(HashMap::from([(id("a"), at(1)), (id("b"), at(2))]));
        let expected = HashMap::from([(id("a"), 2), (id("b"), 2)]);
        assert_eq!(revoked.snapshot(), expected);
        assert_eq!(revoked.lost(0), [(id("a"), at(2))]);

        revoked.insert(id("a"), at(2));
        assert_eq!(revoked.lost(0), []);
    }

    #[test]
    fn the_cache_file_applies_until_the_store_is_read() {
        let revoked = RevokedIds::default();
        revoked.load_cached(HashMap::from([(id("a"), 1)]));
        revoked.merge(HashMap::new());
        assert!(revoked.contains(&token("a", "one")));
        revoked.synchronize(HashMap::new());
        assert!(!revoked.contains(&token("a", "one")));
    }

    #[tokio::test]
    async fn a_stream_that_is_added_after_the_revocation_ends() {
        let revoked = RevokedIds::default();
        revoked.insert(id("one"), at(1));
        revoked.wait_until_revoked(&token("a", "one")).await;
    }

    #[tokio::test]
    async fn streams_that_have_ended_use_no_memory() {
        let revoked = RevokedIds::default();
        let ann = token("a", "one");
        {
            let mut stream = pin!(revoked.wait_until_revoked(&ann));
            assert_eq!(poll!(&mut stream), Poll::Pending);
            assert_eq!(revoked.streams.len(), 2);
        }
        assert_eq!(revoked.streams.len(), 0);
    }
}
