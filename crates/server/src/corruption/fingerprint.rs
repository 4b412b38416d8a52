//! The peer call that returns the hash of a member's history.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use catena_raft::{CUSTOM_METHOD_MIN, Handler};
use catena_runtime::{BoxFuture, NetError};
use catena_store::{ReadError, Reader, codec};
use catena_util::task::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::server::Server;

/// Peer method that answers a [`Question`] with an optional [`Fingerprint`].
const FINGERPRINT: u32 = CUSTOM_METHOD_MIN + 10;

/// Maximum number of hashes that a member computes concurrently for others. Each hash reads the
/// whole history.
const CONCURRENT_HASHES_MAX: usize = 2;

/// The part of the history that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Question {
    pub(super) revision: i64,
    /// The hash depends on the compacted revision too.
    pub(super) compact_revision: i64,
    /// The log index at which the caller had `revision`. `None` asks for the hash that the
    /// compaction to `revision` has computed.
    pub(super) index: Option<u64>,
}

impl Question {
    /// The question about the current state; `None` if nothing is applied.
    pub(super) fn current(reader: &Reader) -> Option<Self> {
        let snapshot = reader.snapshot();
        Some(Self {
            revision: snapshot.revision(),
            compact_revision: reader.compacted(),
            index: Some(snapshot.position()?.index),
        })
    }
}

/// An answer. Intact members give the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Fingerprint {
    Hash(u32),
    /// The member had another revision than the caller at the same log index.
    OtherRevision,
}

/// The answers of the members that were not skipped, by member id.
pub(super) type Fingerprints = BTreeMap<u64, Fingerprint>;

/// Asks all members, including this one. `limit` is the timeout for each other member.
pub(super) async fn collect(server: &Server, question: Question, limit: Duration) -> Fingerprints {
    let members = server.reader.members();
    let asked = members.present.keys().map(|&id| async move {
        let answer = match id == server.node.member_id() {
            true => answer(server, question, ()).await,
            false => ask(server, id, question, limit).await,
        };
        Some((id, answer?))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

async fn ask(server: &Server, id: u64, question: Question, limit: Duration) -> Option<Fingerprint> {
    let body = codec::encode(&question);
    match server.node.call_member(id, FINGERPRINT, body, limit).await {
        Ok(answer) => codec::decode(&answer).ok()?,
        Err(error) => {
            let remote_peer_id = format!("{id:x}");
            tracing::info!(remote_peer_id, %error, "skipped member in corruption check");
            None
        }
    }
}

/// Answers a question; `None` if this member does not have that history. `permit` is held until
/// the hash is computed, even if the caller gives up.
async fn answer(
    server: &Server,
    question: Question,
    permit: impl Send + 'static,
) -> Option<Fingerprint> {
    let reader = server.reader.clone();
    let Some(index) = question.index else {
        let wanted = (question.revision, question.compact_revision);
        let mut hashes = reader.compaction_hashes().into_iter();
        let found = hashes.find(|hash| (hash.hash_revision, hash.compact_revision) == wanted);
        return found.map(|hash| Fingerprint::Hash(hash.hash));
    };

    let applied = reader.wait_applied(index);
    server.with_timeout(server.config.election, applied).await?;

    let own = Question::current(&reader)?;
    if own.revision < question.revision
        || (own.index == question.index && own.revision != question.revision)
    {
        return Some(Fingerprint::OtherRevision);
    }
    if own.compact_revision != question.compact_revision {
        return None;
    }

    let hashed = server.run_blocking("corruption check", move || {
        let _until_it_ends = permit;
        hash(&reader, question)
    });
    hashed.await.ok()?.map(Fingerprint::Hash)
}

fn hash(reader: &Reader, question: Question) -> Option<u32> {
    // For the revision of a compaction, `hash_kv` returns the hash that the compaction has stored,
    // which is computed differently. Revision 0 (the current one) always gives a fresh hash.
    let is_compacted = question.revision == question.compact_revision;
    match reader.hash_kv(if is_compacted { 0 } else { question.revision }) {
        Ok(hash) => {
            let wanted = (question.revision, question.compact_revision);
            let is_comparable = (hash.hash_revision, hash.compact_revision) == wanted
                && reader.compacted() == hash.compact_revision;
            is_comparable.then_some(hash.hash)
        }
        Err(ReadError::Refused(_)) => None,
        Err(ReadError::Fatal(error)) => {
            tracing::error!(%error, "failed to compute the hash for a corruption check");
            None
        }
    }
}

/// Answers the questions of other members from now on.
pub(crate) fn register_handler(server: &Arc<Server>) {
    let handler = FingerprintHandler {
        server: Arc::downgrade(server),
        permits: Arc::new(Semaphore::new(CONCURRENT_HASHES_MAX)),
    };
    server.node.register_handler(FINGERPRINT, Arc::new(handler));
}

struct FingerprintHandler {
    server: Weak<Server>,
    permits: Arc<Semaphore>,
}

impl Handler for FingerprintHandler {
    fn call(&self, _from: u64, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            let question = codec::decode(&body);
            let question = question.map_err(|error| NetError::Refused(error.to_string()))?;
            let permit = self.permits.clone().acquire_owned().await;
            let answer = match self.server.upgrade() {
                Some(server) => answer(&server, question, permit).await,
                None => None,
            };
            Ok(codec::encode(&answer))
        })
    }
}
