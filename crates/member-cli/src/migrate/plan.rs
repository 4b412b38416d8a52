//! [`Plan`]: the members that move. [`Contents`]: the data that must stay the same.

use std::{collections::BTreeSet, fmt};

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use serde::{Deserialize, Serialize};

use super::{marks::Mark, origin::Origin};

/// The old cluster, and this machine's place in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) cluster_id: u64,
    /// Sorted by name, so all machines have the same list.
    pub(super) members: Vec<Peer>,
    /// The position of this machine's member.
    pub(super) machine: u8,
    /// The client URLs of this machine's member.
    #[serde(default)]
    pub(super) client_urls: Vec<String>,
    /// `None` if Catena 0.4.0 began the move.
    pub(super) origin: Option<Origin>,
}

/// A member of the old cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Peer {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) peer_urls: Vec<String>,
}

impl Plan {
    /// The plan of the member that has sent the list. Fails for members that cannot move.
    pub(super) fn new(mut list: pb::MemberListResponse) -> Result<Self> {
        let header = list.header.unwrap_or_default();
        let (mut members, mut names) = (Vec::new(), BTreeSet::new());
        let mut client_urls = Vec::new();
        list.members.sort_by_key(|member| member.id);

        for member in list.members {
            if member.id == header.member_id {
                client_urls = member.client_urls;
            }

            let (id, mut name, mut peer_urls) = (member.id, member.name, member.peer_urls);
            ensure!(
                !name.is_empty(),
                "member {id:x} has never started: start it or remove it"
            );
            ensure!(
                !member.is_learner,
                "member {name} is a learner: promote it or remove it"
            );

            // A restore needs distinct names. Each member publishes its own when it starts.
            if !names.insert(name.clone()) {
                name = format!("{name}-{id:x}");
            }

            peer_urls.sort_unstable();
            members.push(Peer {
                id,
                name,
                peer_urls,
            });
        }

        members.sort_by(|a, b| a.name.cmp(&b.name));
        ensure!(members.len() <= 255, "the cluster has too many members");

        let mut machines = (0..=u8::MAX).zip(&members);
        let own = machines.find(|(_, peer)| peer.id == header.member_id);
        let (machine, _) = own.context("the member at --endpoints is not in its own cluster")?;
        Ok(Self {
            cluster_id: header.cluster_id,
            members,
            machine,
            client_urls,
            origin: None,
        })
    }

    /// This machine's member.
    pub(super) fn own(&self) -> Peer {
        let own = self.members.get(usize::from(self.machine));
        own.cloned().unwrap_or_default()
    }

    /// This machine's mark `Frozen`.
    pub(super) fn frozen(&self) -> Mark {
        let machine = self.machine;
        Mark::Frozen { machine }
    }

    /// All machines.
    pub(super) fn machines(&self) -> impl Iterator<Item = u8> + use<> {
        (0..=u8::MAX).take(self.members.len())
    }

    /// The names of the members whose machines fulfil the condition, separated by commas.
    pub(super) fn names(&self, condition: impl Fn(u8) -> bool) -> String {
        let machines = self.machines().zip(&self.members);
        let names =
            machines.filter_map(|(machine, peer)| condition(machine).then_some(&*peer.name));
        names.collect::<Vec<_>>().join(", ")
    }

    /// Whether the member belongs to the old cluster.
    pub(super) fn is_old(&self, member_id: u64) -> bool {
        self.members.iter().any(|peer| peer.id == member_id)
    }

    /// The id of a member in the new cluster. etcd and Catena compute the same.
    pub(super) fn new_id(&self, peer: &Peer) -> u64 {
        catena_raft::id::member_id(&peer.peer_urls, &self.token(), None)
    }

    /// The token of the new cluster. It gives the members new ids, also on the way back.
    pub(super) fn token(&self) -> String {
        let first = self.members.first().map_or(0, |peer| peer.id);
        format!("migrated-{first:x}")
    }

    /// The value of `--initial-cluster`.
    pub(super) fn initial_cluster(&self) -> String {
        let pairs = self.members.iter().flat_map(|peer| {
            let urls = peer.peer_urls.iter();
            urls.map(|url| format!("{}={url}", peer.name))
        });
        pairs.collect::<Vec<_>>().join(",")
    }

    /// A checksum that is equal on machines with the same members and the same data.
    pub(super) fn checksum(&self, contents: &Contents) -> u32 {
        checksum(format!("{} {} {contents}", self.token(), self.initial_cluster()).as_bytes())
    }
}

/// A summary of the data of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Contents {
    pub(super) revision: i64,
    /// The hash of the history of the keys.
    pub(super) hash: u32,
    pub(super) leases: usize,
    /// The checksum of the ids of the leases.
    pub(super) lease_checksum: u32,
    pub(super) auth: Auth,
}

/// What the old member had when it was copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Original {
    /// With the hash that the new member computes for this data.
    pub(super) contents: Contents,
    /// The copy has all changes of users, roles and members up to this entry of the member's log.
    pub(super) log_index: u64,
    /// The random number in the identity of the copy, if the copy is for Catena.
    pub(super) incarnation: Option<u64>,
}

/// The version of the users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Auth {
    pub(super) is_enabled: bool,
    pub(super) revision: u64,
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let auth = if self.auth.is_enabled { "on" } else { "off" };
        write!(
            f,
            "revision {}, hash {}, {} leases (checksum {}), authentication {auth} (revision {})",
            self.revision, self.hash, self.leases, self.lease_checksum, self.auth.revision
        )
    }
}

/// CRC-32.
pub(super) fn checksum(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The plan of the member 1. Members are numbered from 1, and the name `learner` makes a learner.
    fn plan(names: &[&str]) -> Result<Plan> {
        let member = |(id, name): (u64, &&str)| pb::Member {
            id,
            name: (*name).to_owned(),
            peer_urls: vec![format!("http://h{id}:2"), format!("http://h{id}:1")],
            is_learner: *name == "learner",
            ..Default::default()
        };
        Plan::new(pb::MemberListResponse {
            header: Some(pb::ResponseHeader {
                member_id: 1,
                ..Default::default()
            }),
            members: (1..).zip(names).map(member).collect(),
        })
    }

    #[test]
    fn members_and_urls_are_sorted() {
        let plan = plan(&["b", "a"]).unwrap();
        assert_eq!((plan.machine, plan.own().id), (1, 1));
        assert_eq!(
            plan.initial_cluster(),
            "a=http://h2:1,a=http://h2:2,b=http://h1:1,b=http://h1:2"
        );
    }

    #[test]
    fn equal_names_are_made_distinct() {
        assert_eq!(plan(&["a", "a"]).unwrap().names(|_| true), "a, a-2");
    }

    #[test]
    fn members_that_cannot_move_are_refused() {
        for (other, cause) in [
            ("", "member 2 has never started"),
            ("learner", "is a learner"),
        ] {
            let error = plan(&["a", other]).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
