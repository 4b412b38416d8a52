//! What the replies of a remote store's members say about its state. This module does no I/O.

use std::time::Duration;

use catena_client::pb;
use catena_collector::health::{Answer, Contact, MemberState, Quorum, StoreState};

use super::probe::member_state;

/// What one URL has answered.
pub(super) struct Reply {
    pub(super) url: String,
    pub(super) contact: Contact,
    pub(super) quorum: Quorum,
    /// How long a successful read took.
    pub(super) read_time: Option<Duration>,
    pub(super) members: Vec<pb::Member>,
}

impl Reply {
    fn id(&self) -> Option<u64> {
        match &self.contact {
            Contact::Answers(answer) => answer.id,
            _ => None,
        }
    }

    fn has_restore_conflict(&self) -> bool {
        matches!(&self.contact, Contact::Answers(answer) if answer.progress.has_restore_conflict)
    }

    fn is_at_url_of(&self, member: &pb::Member) -> bool {
        let is_same = |url: &String| url.trim_end_matches('/') == self.url.trim_end_matches('/');
        member.client_urls.iter().any(is_same)
    }
}

/// The most reliable list of members, by name. A member without a quorum may have an outdated list.
pub(super) fn best_member_list(replies: &[Reply]) -> Option<Vec<pb::Member>> {
    let best = replies
        .iter()
        .filter(|reply| !reply.members.is_empty())
        .max_by_key(|reply| &reply.quorum)?;

    let mut members = best.members.clone();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    Some(members)
}

/// `members` is empty if no member has ever listed them.
pub(super) fn store_state(quorum: Quorum, members: &[pb::Member], replies: &[Reply]) -> StoreState {
    let read_time = read_time(replies);
    if members.is_empty() {
        return StoreState {
            quorum,
            read_time,
            members: replies.iter().map(unknown_member).collect(),
            ..StoreState::default()
        };
    }

    StoreState {
        quorum,
        read_time,
        members: members
            .iter()
            .map(|member| judge(member, replies))
            .collect(),
        stray_endpoints: stray_endpoints(members, replies),
        split: find_split(replies),
    }
}

/// The duration of the quickest successful read; zero if there was none.
pub(super) fn read_time(replies: &[Reply]) -> Duration {
    let times = replies.iter().filter_map(|reply| reply.read_time);
    times.min().unwrap_or_default()
}

fn unknown_member(reply: &Reply) -> MemberState {
    MemberState {
        name: None,
        address: reply.url.clone(),
        is_learner: false,
        contact: reply.contact.clone(),
    }
}

/// The URLs that fail and belong to no member, each with its error.
fn stray_endpoints(members: &[pb::Member], replies: &[Reply]) -> Vec<(String, String)> {
    // A member gets its URLs when it first starts, so any URL may be that of a new member.
    if members.iter().any(|member| member.client_urls.is_empty()) {
        return Vec::new();
    }

    let mut strays = Vec::new();
    for reply in replies {
        if let Contact::Fails(error) = &reply.contact
            && !members.iter().any(|member| reply.is_at_url_of(member))
        {
            strays.push((reply.url.clone(), error.clone()));
        }
    }
    strays
}

/// Two URLs with a quorum each, of which one does not count the other as a member.
fn find_split(replies: &[Reply]) -> Option<[String; 2]> {
    let serving = || {
        replies
            .iter()
            .filter(|reply| reply.quorum == Quorum::Confirmed && !reply.members.is_empty())
    };
    serving().find_map(|one| {
        let id = one.id()?;
        let other = serving().find(|other| other.members.iter().all(|member| member.id != id))?;
        Some([one.url.clone(), other.url.clone()])
    })
}

/// The reply of a member, or else the failure at one of its URLs.
pub(super) fn find<'a>(replies: &'a [Reply], member: &pb::Member) -> Option<&'a Reply> {
    let own = replies.iter().find(|reply| reply.id() == Some(member.id));
    // A restore can give the member at that URL another id.
    let may_stand_in = |reply: &&Reply| reply.id().is_none() || reply.has_restore_conflict();
    own.or_else(|| {
        replies
            .iter()
            .filter(may_stand_in)
            .find(|reply| reply.is_at_url_of(member))
    })
}

fn judge(member: &pb::Member, replies: &[Reply]) -> MemberState {
    let advertised = member.client_urls.first().map(String::as_str);
    let (address, contact) = match find(replies, member) {
        Some(reply) => (Some(reply.url.as_str()), reply.contact.clone()),
        None if advertised.is_none() => (
            None,
            Contact::Fails("it has never joined this cluster".to_owned()),
        ),
        None => {
            let reason =
                "that URL leads to another member, or has another scheme than the endpoints";
            (advertised, Contact::Impossible(reason))
        }
    };
    member_state(member, address, contact)
}

/// Completes what the metrics say with the response to the call `Status`.
pub(super) fn with_status(answer: Answer, status: &pb::StatusResponse) -> Answer {
    let id = status.header.as_ref().map(|header| header.member_id);
    let alarms = |kind: &'static str| {
        status
            .errors
            .iter()
            .filter(move |error| error.contains(kind))
    };

    let own = format!("memberID:{} ", id.unwrap_or_default());
    Answer {
        id,
        has_leader: Some(status.leader != 0),
        is_leader: id == Some(status.leader),
        is_full: alarms("alarm:NOSPACE").next().is_some(),
        is_corrupt: alarms("alarm:CORRUPT").any(|error| error.contains(&own)),
        quota: match status.db_size_quota {
            // A negative quota is no limit. Before 3.6, etcd has its quota only in its metrics.
            ..0 => None,
            0 => answer.quota,
            quota => Some((status.db_size as f64, quota as f64)),
        },
        ..answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> pb::Member {
        pb::Member {
            id,
            name: format!("m{id}"),
            client_urls: vec![format!("url{id}")],
            ..pb::Member::default()
        }
    }

    fn serves(url: &str, id: u64, listed: &[u64]) -> Reply {
        Reply {
            url: url.to_owned(),
            contact: Contact::Answers(Answer {
                id: Some(id),
                ..Answer::default()
            }),
            quorum: Quorum::Confirmed,
            read_time: None,
            members: listed.iter().copied().map(member).collect(),
        }
    }

    fn fails(url: &str) -> Reply {
        Reply {
            url: url.to_owned(),
            contact: Contact::Fails("refused".to_owned()),
            quorum: Quorum::Lost,
            read_time: None,
            members: Vec::new(),
        }
    }

    #[test]
    fn reply_belongs_to_a_member_by_its_id_or_else_by_its_url() {
        // The second reply, the contact with member 2, the stray endpoints, and whether it is a split.
        let cases = [
            (serves("url2", 2, &[1, 2]), "answers", 0, false),
            (serves("proxy", 2, &[1, 2]), "answers", 0, false),
            (serves("url2", 2, &[2]), "answers", 0, true),
            (serves("url2", 1, &[1, 2]), "impossible", 0, false),
            (fails("url2/"), "fails", 0, false),
            (fails("typo"), "impossible", 1, false),
        ];
        for (second, contact, strays, is_split) in cases {
            let replies = [serves("url1", 1, &[1, 2]), second];
            let state = store_state(Quorum::Confirmed, &[member(1), member(2)], &replies);

            let found = match state.members[1].contact {
                Contact::Answers(_) => "answers",
                Contact::Fails(_) => "fails",
                Contact::Impossible(_) => "impossible",
            };
            assert_eq!(found, contact, "{state:?}");
            assert_eq!(state.stray_endpoints.len(), strays, "{state:?}");
            assert_eq!(state.split.is_some(), is_split, "{state:?}");
        }
    }

    #[test]
    fn restored_member_with_a_conflict_is_found_under_its_old_id() {
        let mut answer = Answer {
            id: Some(9),
            ..Answer::default()
        };
        answer.progress.has_restore_conflict = true;
        let replies = [Reply {
            contact: Contact::Answers(answer),
            ..fails("url2")
        }];

        assert!(find(&replies, &member(2)).is_some());
        assert!(find(&replies, &member(1)).is_none());
    }

    #[test]
    fn list_of_a_member_with_a_quorum_wins() {
        let outdated = Reply {
            quorum: Quorum::Lost,
            ..serves("url3", 3, &[1, 3])
        };
        let replies = [serves("url1", 1, &[2, 1]), outdated, fails("url2")];

        assert_eq!(best_member_list(&replies), Some(vec![member(1), member(2)]));
        assert_eq!(
            best_member_list(&replies[1..]),
            Some(vec![member(1), member(3)])
        );
        assert_eq!(best_member_list(&replies[2..]), None);
    }
}
