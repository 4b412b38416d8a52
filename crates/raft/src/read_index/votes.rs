//! Confirms the leader by the current votes of a quorum.
//!
//! openraft can confirm a leader too, by the answers to its append requests. But it mistakes the
//! answer to an old request for the answer to a later request, if both requests end with the same
//! entry. So a leader that resumes after a long pause, and finds old answers in its socket buffers,
//! would confirm a read although another leader has been elected. Each call for a vote has its own
//! answer.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};

use crate::{
    node::Shared,
    types::Vote,
    wire::{self, method},
};

/// Asks all voters for their current votes. Returns the read index as soon as a quorum confirms
/// this leader, and `None` if no quorum does so within `limit`.
pub(crate) async fn confirmed_read_index(shared: &Shared, limit: Duration) -> Option<u64> {
    let voters = shared.consensus.configuration().voters;
    let others = voters
        .into_iter()
        .filter(|id| *id != shared.identity.member_id);
    let mut answers: FuturesUnordered<_> = others
        .map(|peer| current_vote(shared, peer, limit))
        .collect();

    let mut votes = Vec::new();
    loop {
        // A single voter needs no other votes.
        let index = shared.consensus.read_index_confirmed_by(votes.clone());
        if let Some(index) = index.await {
            return Some(index);
        }
        votes.extend(answers.next().await?);
    }
}

/// Asks a member for its current vote. Returns it with the member's id.
pub(super) async fn current_vote(
    shared: &Shared,
    peer: u64,
    limit: Duration,
) -> Option<(u64, Vote)> {
    let call = shared
        .network
        .call(peer, method::GET_VOTE, Bytes::new(), limit);
    let vote = wire::decode(&call.await.ok()?).ok()?;
    Some((peer, vote))
}
