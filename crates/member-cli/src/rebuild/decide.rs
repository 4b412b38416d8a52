//! Decides which member is rebuilt, and what its successor takes over.

use catena_api::etcd::etcdserverpb as pb;
use catena_terminal::PROGRAM;
use serde::{Deserialize, Serialize};

/// What the new member takes over from the old one.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Seat {
    /// The id of the old member; 0 if it is unknown.
    #[serde(default)]
    pub(super) member_id: u64,
    pub(super) peer_urls: Vec<String>,
    pub(super) is_learner: bool,
}

/// Why the command changes nothing.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CannotRebuild {
    #[error(
        "the data directory belongs to member {id:x} with the peer URLs {}: check --data-dir and \
         --peer-urls",
        .peer_urls.join(",")
    )]
    OtherMember { id: u64, peer_urls: Vec<String> },

    #[error(
        "there is no other member to get the data from: restore a snapshot with `{PROGRAM} restore`"
    )]
    NoSource,

    #[error(
        "member {0:x} was removed from the cluster: add --peer-urls with the peer URLs of this \
         member"
    )]
    Removed(u64),

    #[error("no member has the peer URLs {}: see `{PROGRAM} etcdctl member list`", .0.join(","))]
    UnknownUrls(Vec<String>),
}

/// What the flags and the data directory say about the member to rebuild.
pub(super) struct Target {
    /// `None` if the identity is lost or damaged.
    pub(super) id: Option<u64>,
    /// `--peer-urls`, which may be empty.
    pub(super) peer_urls: Vec<String>,
    pub(super) has_files: bool,
}

impl Target {
    /// The member with the id in the data directory, or else the member with one of the peer URLs.
    pub(super) fn find<'a>(
        &self,
        members: &'a [pb::Member],
    ) -> Result<Option<&'a pb::Member>, CannotRebuild> {
        let Some(member) = members.iter().find(|member| Some(member.id) == self.id) else {
            return Ok(members.iter().find(|member| self.shares_url_with(member)));
        };

        if !self.peer_urls.is_empty() && !self.shares_url_with(member) {
            return Err(CannotRebuild::OtherMember {
                id: member.id,
                peer_urls: member.peer_urls.clone(),
            });
        }
        Ok(Some(member))
    }

    fn shares_url_with(&self, member: &pb::Member) -> bool {
        member
            .peer_urls
            .iter()
            .any(|url| self.peer_urls.contains(url))
    }

    /// The seat of the member: from the cluster's list, from an interrupted run, or from the flags.
    pub(super) fn seat(
        &self,
        listed: Option<&pb::Member>,
        saved: Option<Seat>,
    ) -> Result<Seat, CannotRebuild> {
        let member_id = self.id.unwrap_or(0);
        let peer_urls = self.peer_urls.clone();

        match (listed, saved) {
            // The interrupted run has added the member.
            (Some(member), Some(saved)) if member.name.is_empty() => Ok(saved),
            (Some(member), _) => Ok(Seat {
                member_id: member.id,
                peer_urls: member.peer_urls.clone(),
                is_learner: member.is_learner,
            }),
            (None, Some(saved)) => Ok(saved),
            (None, None) if peer_urls.is_empty() => Err(CannotRebuild::Removed(member_id)),
            (None, None) if !self.has_files => Err(CannotRebuild::UnknownUrls(peer_urls)),
            (None, None) => Ok(Seat {
                member_id,
                peer_urls,
                is_learner: false,
            }),
        }
    }
}

/// Fails unless a voter other than the `listed` member can send the data.
pub(super) fn check_source(
    members: &[pb::Member],
    listed: Option<&pb::Member>,
) -> Result<(), CannotRebuild> {
    let is_source = |member: &pb::Member| Some(member) != listed && !member.is_learner;
    if members.iter().any(is_source) {
        Ok(())
    } else {
        Err(CannotRebuild::NoSource)
    }
}

#[cfg(test)]
mod tests {
    use super::{CannotRebuild::*, *};

    fn urls(id: u64) -> Vec<String> {
        vec![format!("http://m{id}")]
    }

    fn member(id: u64) -> pb::Member {
        pb::Member {
            id,
            name: format!("m{id}"),
            peer_urls: urls(id),
            ..Default::default()
        }
    }

    fn seat(member_id: u64) -> Seat {
        Seat {
            member_id,
            peer_urls: urls(member_id),
            is_learner: false,
        }
    }

    #[test]
    fn member_is_found_by_its_id_or_else_by_its_urls() {
        let members = [member(1), member(2)];
        let mismatch = OtherMember {
            id: 1,
            peer_urls: urls(1),
        };

        for (case, id, peer_urls, expected) in [
            ("id", Some(1), vec![], Ok(Some(&members[0]))),
            ("both", Some(1), urls(1), Ok(Some(&members[0]))),
            ("URLs", None, urls(2), Ok(Some(&members[1]))),
            ("replaced id", Some(9), urls(2), Ok(Some(&members[1]))),
            ("removed", Some(9), vec![], Ok(None)),
            ("mismatch", Some(1), urls(2), Err(mismatch)),
        ] {
            let target = Target {
                id,
                peer_urls,
                has_files: true,
            };
            assert_eq!(target.find(&members), expected, "{case}");
        }
    }

    #[test]
    fn interrupted_run_continues_with_the_saved_seat() {
        let target = Target {
            id: Some(1),
            peer_urls: Vec::new(),
            has_files: true,
        };
        let mut added = member(2);
        added.name.clear();

        for (case, listed, saved, expected) in [
            ("first run", Some(member(1)), None, seat(1)),
            ("removed", None, Some(seat(1)), seat(1)),
            ("added again", Some(added), Some(seat(1)), seat(1)),
            ("started since", Some(member(2)), Some(seat(1)), seat(2)),
        ] {
            assert_eq!(target.seat(listed.as_ref(), saved), Ok(expected), "{case}");
        }
    }

    #[test]
    fn unlisted_member_needs_urls_and_files() {
        for (id, peer_urls, has_files, expected) in [
            (Some(1), urls(1), true, Ok(seat(1))),
            (Some(1), vec![], true, Err(Removed(1))),
            (None, urls(1), false, Err(UnknownUrls(urls(1)))),
        ] {
            let target = Target {
                id,
                peer_urls,
                has_files,
            };
            assert_eq!(target.seat(None, None), expected);
        }
    }

    #[test]
    fn only_another_voter_is_a_source() {
        let mut learner = member(2);
        learner.is_learner = true;

        for (members, expected) in [
            (vec![member(1)], Err(NoSource)),
            (vec![member(1), learner], Err(NoSource)),
            (vec![member(1), member(2)], Ok(())),
        ] {
            assert_eq!(check_source(&members, members.first()), expected);
        }
    }
}
