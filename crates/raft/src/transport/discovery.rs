//! Asks a running cluster for its members, before this member has an identity.

use std::{collections::BTreeSet, time::Duration};

use catena_api::peer::{DiscoverRequest, Member as PeerMember, door_client::DoorClient};
use catena_runtime::NetError;
use catena_store::Member;
use catena_tls::TlsContext;
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::time::{Instant, timeout_at};

use super::{dial::dial, status::from_status};
use crate::{members::replacement::has_peer_urls, wire::method};

/// How long [`discover`] waits for further answers, once it has a sufficient one.
const FURTHER_ANSWERS_TIMEOUT: Duration = Duration::from_secs(1);

/// A running cluster, as described by one of its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The cluster's id.
    pub cluster_id: u64,
    /// The members, by id.
    pub members: Vec<Member>,
    /// Ids of the members whose data directory any of the answering members has seen before.
    pub initialized: BTreeSet<u64>,
}

impl ClusterInfo {
    /// The member with these peer URLs, in any order.
    pub fn member_at(&self, peer_urls: &[String]) -> Option<&Member> {
        self.members
            .iter()
            .find(|member| has_peer_urls(member, peer_urls))
    }

    /// Checks that a member without data may start under this id. It may not if it had data before:
    /// it would have lost votes and entries that it has acknowledged. The error names the commands
    /// to run.
    pub fn check_new(&self, id: u64) -> Result<(), NetError> {
        match self.initialized.contains(&id) {
            true => Err(NetError::Refused(method::data_loss_refusal(id))),
            false => Ok(()),
        }
    }
}

/// Asks the members at all of these peer URLs at the same time, each for at most `timeout`. Returns
/// an answer that lists a member with the peer URLs `own`, preferably an unused one, since a member
/// that lags behind does not know new members yet. If no answer lists such a member, returns any of
/// the answers.
pub async fn discover(
    peer_urls: &[String],
    own: &[String],
    tls: &TlsContext,
    timeout: Duration,
) -> Result<ClusterInfo, NetError> {
    let asked = peer_urls.iter().map(|url| async move {
        let answer = tokio::time::timeout(timeout, discover_at(url, tls, timeout)).await;
        answer.unwrap_or_else(|_| Err(NetError::Unreachable(format!("{url} does not answer"))))
    });
    let mut pending = FuturesUnordered::from_iter(asked);

    let mut error = NetError::Unreachable("no peer URL is given".to_owned());
    let mut answers = Vec::new();
    let mut deadline = Instant::now() + timeout + FURTHER_ANSWERS_TIMEOUT;
    while let Ok(Some(answer)) = timeout_at(deadline, pending.next()).await {
        match answer {
            Ok(cluster) => {
                if cluster.member_at(own).is_some() {
                    deadline = deadline.min(Instant::now() + FURTHER_ANSWERS_TIMEOUT);
                }
                answers.push(cluster);
            }
            Err(failure) => error = failure,
        }
    }
    combine(answers, own).ok_or(error)
}

/// Selects the answer for the member with the peer URLs `own`. It gets the initialised members of
/// all answers, because two members may not have met yet.
fn combine(answers: Vec<ClusterInfo>, own: &[String]) -> Option<ClusterInfo> {
    let all = answers.iter().flat_map(|answer| &answer.initialized);
    let initialized: BTreeSet<u64> = all.copied().collect();
    let is_unused = |member: &Member| !initialized.contains(&member.id);
    let rank = |answer: &ClusterInfo| answer.member_at(own).map(is_unused);
    let best = answers.into_iter().max_by_key(rank)?;
    Some(ClusterInfo {
        initialized,
        ..best
    })
}

async fn discover_at(
    url: &str,
    tls: &TlsContext,
    timeout: Duration,
) -> Result<ClusterInfo, NetError> {
    let channel = dial(url, tls, timeout, |endpoint| endpoint).await?;
    let request = super::level::announcing(DiscoverRequest {});
    let answer = DoorClient::new(channel).discover(request).await;
    let answer = answer.map_err(|status| from_status(&status))?.into_inner();
    let initialized = answer.members.iter().filter(|member| member.met);
    let initialized = initialized.map(|member| member.id).collect();

    let member = |member: PeerMember| Member {
        id: member.id,
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
        is_learner: member.is_learner,
    };
    Ok(ClusterInfo {
        cluster_id: answer.cluster_id,
        members: answer.members.into_iter().map(member).collect(),
        initialized,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_used_if_any_answer_says_so() {
        let own = ["http://a:1".to_owned()];
        let answer = |id: u64, initialized: &[u64]| ClusterInfo {
            cluster_id: 9,
            members: vec![Member {
                id,
                peer_urls: own.to_vec(),
                ..Member::default()
            }],
            initialized: initialized.iter().copied().collect(),
        };

        let found = combine(vec![answer(1, &[]), answer(1, &[1]), answer(1, &[])], &own);
        assert!(found.unwrap().check_new(1).is_err());

        // The last answer is from a member that has not applied the replacement of member 1.
        let found = combine(vec![answer(2, &[]), answer(1, &[1])], &own).unwrap();
        assert_eq!(found.members[0].id, 2);
    }
}
