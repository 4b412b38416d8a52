//! [`RevokedIds`]: the revoked tokens and sessions that this process knows.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use parking_lot::RwLock;

use super::{RevocableToken, RevocationId, open_streams::OpenStreams};

/// The generation of each revocation.
pub(super) type Generations = HashMap<RevocationId, u64>;

/// The ids of revoked tokens and sessions. A new id ends the open streams of its token or session.
#[derive(Default)]
pub(crate) struct RevokedIds {
    ids: RwLock<Generations>,
    /// Changes when ids are added; 0 until then. A token is looked up once for each version, so most
    /// requests do not take the lock, which all threads share.
    version: AtomicU64,
    is_loaded: AtomicBool,
    streams: OpenStreams,
}

impl RevokedIds {
    /// Whether a token, or its session, is revoked.
    pub(crate) fn contains(&self, token: &RevocableToken) -> bool {
        let version = self.version.load(Ordering::Acquire);
        if token.unrevoked_in.load(Ordering::Relaxed) == version {
            return false;
        }
        let ids = self.ids.read();
        let is_revoked = token
            .stamps()
            .any(|stamp| Some(&stamp.generation) < ids.get(&stamp.id));
        if !is_revoked {
            token.unrevoked_in.store(version, Ordering::Relaxed);
        }
        is_revoked
    }

    /// Whether [`merge`](Self::merge) or [`replace`](Self::replace) was called. Until then, any token may be revoked.
    pub(super) fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// The lowest generation that is not revoked for an id.
    pub(crate) fn generation(&self, id: RevocationId) -> u64 {
        self.ids.read().get(&id).copied().unwrap_or_default()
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

    /// Adds an id, and ends the streams that it revokes.
    pub(super) fn insert(&self, id: RevocationId, generation: u64) {
        let mut known = self.ids.write();
        known.insert(id, generation);
        self.advance_version();
        drop(known);
        self.streams.end([(id, generation)]);
    }

    /// Removes an id that is no longer needed, because its tokens have expired.
    pub(super) fn remove(&self, id: RevocationId) {
        self.ids.write().remove(&id);
    }

    /// A copy of all ids.
    pub(super) fn snapshot(&self) -> Generations {
        self.ids.read().clone()
    }

    /// Adds the ids of a copy that may be out of date. No known revocation ends.
    pub(super) fn merge(&self, ids: Generations) {
        let mut known = self.ids.write();
        for (&id, &generation) in &ids {
            let highest = known.entry(id).or_default();
            *highest = generation.max(*highest);
        }
        self.advance_version();
        drop(known);
        self.is_loaded.store(true, Ordering::Release);
        self.streams.end(ids);
    }

    /// Replaces the ids with those that were read from the store, and ends the streams that they revoke.
    /// `previous` is a snapshot from before the read. Ids that this process has added since then stay,
    /// because the read can lack them.
    pub(super) fn replace(&self, mut ids: Generations, previous: &Generations) {
        let mut known = self.ids.write();
        ids.extend(known.iter().filter(|(id, _)| !previous.contains_key(id)));
        known.clone_from(&ids);
        self.advance_version();
        drop(known);
        self.is_loaded.store(true, Ordering::Release);
        self.streams.end(ids);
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

        revoked.insert(id("a"), 1);
        assert_eq!(poll!(&mut first), Poll::Ready(()));
        assert_eq!(poll!(&mut second), Poll::Pending);

        revoked.replace(HashMap::from([(id("one"), 1)]), &revoked.snapshot());
        assert_eq!(poll!(&mut second), Poll::Ready(()));
        assert_eq!(poll!(&mut other), Poll::Pending);
    }

    #[test]
    fn a_token_that_has_passed_is_looked_up_again_after_a_change() {
        let revoked = RevokedIds::default();
        let (first, second) = (token("a", "one"), token("b", "two"));
        let found = || [&first, &second].map(|token| revoked.contains(token));
        revoked.insert(id("c"), 1);
        assert_eq!(found(), [false, false]);
        revoked.insert(id("a"), 1);
        assert_eq!([found(), found()], [[true, false]; 2]);
        revoked.replace(HashMap::from([(id("two"), 1)]), &revoked.snapshot());
        assert_eq!(found(), [false, true]);
    }

    #[test]
    fn an_id_that_is_added_while_the_store_is_read_stays() {
        let revoked = RevokedIds::default();
        revoked.insert(id("expired"), 1);
        let previous = revoked.snapshot();
        revoked.insert(id("new"), 1);
        revoked.replace(HashMap::from([(id("stored"), 1)]), &previous);
        let expected = HashMap::from([(id("new"), 1), (id("stored"), 1)]);
        assert_eq!(revoked.snapshot(), expected);
    }

    #[test]
    fn an_older_copy_ends_no_revocation() {
        let revoked = RevokedIds::default();
        revoked.merge(HashMap::from([(id("a"), 2), (id("b"), 1), (id("c"), 1)]));
        revoked.merge(HashMap::from([(id("a"), 1), (id("b"), 2)]));
        let expected = HashMap::from([(id("a"), 2), (id("b"), 2), (id("c"), 1)]);
        assert_eq!(revoked.snapshot(), expected);
    }

    #[tokio::test]
    async fn a_stream_that_is_added_after_the_revocation_ends() {
        let revoked = RevokedIds::default();
        revoked.insert(id("one"), 1);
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
