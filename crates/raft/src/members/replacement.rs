//! Gives a member without usable data a place in the cluster.
//!
//! Such a member has forgotten its votes and entries, so it must not return under its old id. One log
//! entry removes that id, adds a learner with the same name and URLs, and clears the alarms of the old
//! id. Only one voter leaves with this entry, so the old and the new quorums share a member.

use catena_api::etcd::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use catena_store::{Member, MemberChange, Request};
use serde::{Deserialize, Serialize};

use super::{
    change::{apply_plan, cluster_view, confirm_connected, wait_until_ready},
    plan::{ClusterView, MembershipPlan, new_peer, quorum},
};
use crate::{
    consensus::ChangeOutcome,
    node::{LeaderLocation, Shared},
};

/// Asks the leader for a place. Sending it again has no further effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceRequest {
    /// The peer URLs of the member that asks.
    pub peer_urls: Vec<String>,
    /// A random id, which no member has used.
    pub new_id: u64,
    /// The ids of the cluster and of the member in the remaining files, if they can be read.
    pub old_ids: Option<(u64, u64)>,
}

/// The ids with which a member may start without data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The cluster's id.
    pub cluster_id: u64,
    /// The member's id.
    pub member_id: u64,
    /// False for the first start of a member that was added.
    pub is_replacement: bool,
}

/// Why a member gets no place, from the least to the most conclusive.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error,
)]
pub enum PlaceError {
    /// The member that was asked does not lead, or cannot commit the change now.
    #[error("the other members have no leader and quorum without this one")]
    NoQuorum,
    /// The old member answers the leader.
    #[error("another process still runs as this member")]
    StillRunning,
    /// The replacement with this name has not caught up.
    #[error("members heal one at a time, and {0} has not caught up yet")]
    OtherReplacement(String),
    /// The member was removed, or never added.
    #[error("the cluster has no member with the peer URLs of this one")]
    NotListed,
    /// The remaining files are not those of the listed member.
    #[error("the data directory belongs to another member or cluster")]
    ForeignFiles,
    /// A certificate can replace only its own member.
    #[error("the peer certificate of this member is not valid for the host in its peer URL")]
    ForeignCertificate,
}

/// Answers a request, if this member leads.
pub(crate) async fn grant(shared: &Shared, request: &PlaceRequest) -> Result<Place, PlaceError> {
    let cluster_id = shared.identity.cluster_id;
    if request
        .old_ids
        .is_some_and(|(cluster, _)| cluster != cluster_id)
    {
        return Err(PlaceError::ForeignFiles);
    }
    if shared.leader() != LeaderLocation::Local {
        return Err(PlaceError::NoQuorum);
    }

    let _lock = shared
        .reconfiguring
        .acquire()
        .await
        .map_err(|_stopped| PlaceError::NoQuorum)?;
    wait_until_ready(shared).await.ok_or(PlaceError::NoQuorum)?;

    let configuration = shared.consensus.configuration();
    let mut view = cluster_view(shared, &configuration);
    let old = listed_member(&view, request)?.clone();
    let place = |member_id| Place {
        cluster_id,
        member_id,
        is_replacement: !old.name.is_empty(),
    };
    if old.id == request.new_id || is_unused(&view, &old, request) {
        return Ok(place(old.id));
    }

    confirm_connected(shared, &mut view, old.id).await;
    let plan = plan(&view, &old, request.new_id, &shared.applier.reader.alarms())?;
    if apply_plan(shared, &configuration, plan).await != ChangeOutcome::Applied {
        return Err(PlaceError::NoQuorum);
    }

    tracing::warn!(
        name = old.name,
        old_member_id = format_args!("{:x}", old.id),
        new_member_id = format_args!("{:x}", request.new_id),
        "replaced a member that has lost its data"
    );
    Ok(place(request.new_id))
}

fn listed_member<'a>(
    view: &'a ClusterView,
    request: &PlaceRequest,
) -> Result<&'a Member, PlaceError> {
    let present = &view.members.present;
    let has_urls = |member: &&Member| has_peer_urls(member, &request.peer_urls);
    let member = present
        .values()
        .find(has_urls)
        .ok_or(PlaceError::NotListed)?;
    match request.old_ids {
        Some((_, id)) if id != member.id && present.contains_key(&id) => {
            Err(PlaceError::ForeignFiles)
        }
        Some(_) | None => Ok(member),
    }
}

/// Whether a member has exactly these peer URLs, in any order.
pub(crate) fn has_peer_urls(member: &Member, urls: &[String]) -> bool {
    urls.iter().all(|url| member.peer_urls.contains(url))
        && member.peer_urls.iter().all(|url| urls.contains(url))
}

/// Whether the member was added and has never started. It keeps the id that `member add` has printed.
fn is_unused(view: &ClusterView, member: &Member, request: &PlaceRequest) -> bool {
    member.name.is_empty()
        && !view.voters.contains(&member.id)
        && view.matched.get(&member.id).is_none_or(|index| *index == 0)
        && request.old_ids.is_none_or(|(_, id)| id != member.id)
}

fn plan(
    view: &ClusterView,
    old: &Member,
    new_id: u64,
    alarms: &[pb::AlarmMember],
) -> Result<MembershipPlan, PlaceError> {
    if view.connected.contains(&old.id) {
        return Err(PlaceError::StillRunning);
    }
    if view.members.removed.contains(&new_id) || view.members.present.contains_key(&new_id) {
        return Err(PlaceError::NotListed);
    }

    // A replacement has its name from the start, unlike a member that was added.
    let is_catching_up =
        |member: &&Member| !member.name.is_empty() && !view.voters.contains(&member.id);
    if view.voters.contains(&old.id)
        && let Some(other) = view.listed_voters().find(is_catching_up)
    {
        return Err(PlaceError::OtherReplacement(other.name.clone()));
    }

    let mut plan = view.unchanged();
    plan.voters.remove(&old.id);
    if plan.voters.intersection(&view.connected).count() < quorum(plan.voters.len()) {
        return Err(PlaceError::NoQuorum);
    }

    plan.peers.remove(&old.id);
    plan.peers.insert(new_id, new_peer(&old.peer_urls));

    let new = Member {
        id: new_id,
        client_urls: Vec::new(),
        ..old.clone()
    };
    plan.records
        .extend([MemberChange::Remove { id: old.id }, MemberChange::Add(new)].map(Request::Member));

    for alarm in alarms.iter().filter(|alarm| alarm.member_id == old.id) {
        plan.records.push(Request::Alarm(pb::AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: old.id,
            alarm: alarm.alarm,
        }));
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use catena_store::Members;

    use super::*;

    fn member(id: u64) -> Member {
        Member {
            id,
            name: format!("m{id}"),
            peer_urls: vec![format!("http://m{id}:1")],
            ..Member::default()
        }
    }

    /// Plans the replacement of the fifth of five members.
    fn replace(voters: &[u64], connected: &[u64]) -> Result<BTreeSet<u64>, PlaceError> {
        let mut members = Members::default();
        members.present.extend((1..=5).map(|id| (id, member(id))));
        let view = ClusterView {
            members: members.into(),
            voters: voters.iter().copied().collect(),
            peers: Default::default(),
            leader: 1,
            connected: connected.iter().copied().collect(),
            matched: Default::default(),
            last_index: 9,
            strict: false,
            learners_max: 1,
        };
        plan(&view, &member(5), 6, &[]).map(|plan| plan.voters)
    }

    #[test]
    fn only_a_silent_member_is_replaced_and_one_at_a_time() {
        let all = [1, 2, 3, 4, 5];
        assert_eq!(replace(&all, &[1, 2, 3]), Ok([1, 2, 3, 4].into()));
        assert_eq!(replace(&all, &all), Err(PlaceError::StillRunning));
        assert_eq!(replace(&all, &[1, 2]), Err(PlaceError::NoQuorum));
        assert_eq!(
            replace(&[1, 2, 3, 5], &[1, 2, 3]),
            Err(PlaceError::OtherReplacement("m4".into()))
        );
        // Two learners do not wait for each other.
        assert_eq!(replace(&[1, 2, 3], &[1, 2, 3]), Ok([1, 2, 3].into()));
    }
}
