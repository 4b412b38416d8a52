//! Asks a running cluster for its members, before this member has an identity.

use std::{collections::BTreeSet, time::Duration};

use catena_api::peer::{DiscoverRequest, Member as PeerMember, door_client::DoorClient};
use catena_runtime::NetError;
use catena_store::Member;
use catena_tls::TlsContext;
use futures_util::{StreamExt, stream::FuturesUnordered};

use super::{dial::dial, status::from_status};
use crate::wire::method;

/// A running cluster, as described by one of its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The cluster's id.
    pub cluster_id: u64,
    /// The members, by id.
    pub members: Vec<Member>,
    /// Ids of the members whose data directory the answering member has seen before.
    pub initialized: BTreeSet<u64>,
}

impl ClusterInfo {
    /// The member with these peer URLs, in any order.
    pub fn member_at(&self, peer_urls: &[String]) -> Option<&Member> {
        let has_same_urls = |member: &&Member| {
            member.peer_urls.len() == peer_urls.len()
                && peer_urls.iter().all(|url| member.peer_urls.contains(url))
        };
        self.members.iter().find(has_same_urls)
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
/// the first answer that lists a member with the peer URLs `own`, since a member that lags behind
/// does not know new members yet. If no answer lists such a member, returns any of the answers.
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
    let mut answers = FuturesUnordered::from_iter(asked);
    let mut found = Err(NetError::Unreachable("no peer URL is given".to_owned()));
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(cluster) if cluster.member_at(own).is_some() => return Ok(cluster),
            Ok(cluster) => found = Ok(cluster),
            Err(error) if found.is_err() => found = Err(error),
            // The answer that was found is kept.
            Err(_) => {}
        }
    }
    found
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
