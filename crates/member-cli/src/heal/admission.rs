//! Decides whether a member without usable data founds its cluster, waits, or gives up.
//!
//! 1. An empty founder starts under its first id if all founders are empty and it has no marker, or if
//!    the cluster was founded with its present directory.
//! 2. Any other member needs a place from the leader.
//! 3. After a refusal, the member waits if the others can remove the reason, and gives up otherwise.

use catena_raft::{
    PlaceError,
    founding::{self, Incarnations, Standing},
    identity::Identity,
    transport::rejoin::NoAnswer,
};

use super::error::CannotHeal;

/// What a member without usable data knows before it asks the others.
#[derive(Default)]
pub(super) struct Situation {
    pub(super) name: String,
    pub(super) peer_urls: Vec<String>,
    /// The peer URLs of the other members.
    pub(super) others: Vec<String>,
    pub(super) founder: Option<Founder>,
    pub(super) has_marker: bool,
    pub(super) delete_marker_command: String,
    pub(super) is_in_stateful_set: bool,
}

/// An empty member with `--initial-cluster-state new`.
pub(super) struct Founder {
    pub(super) identity: Identity,
    /// The ids of all founders, including this member.
    pub(super) all_ids: Vec<u64>,
}

/// Why a member waits.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// This may be the first start of the cluster.
    OtherFounders,
    /// The others may work well without this member, so the advice must not be a restore.
    NoLeader,
    /// So many members report the loss of their data that the rest is no quorum.
    MajorityLost,
    StillRunning,
    /// The member with this name heals first.
    OtherReplacement(String),
    /// The leader adds the pods of a StatefulSet in order.
    EarlierPods,
}

impl Situation {
    /// What this member tells the others.
    pub(super) fn standing(&self) -> Standing {
        match &self.founder {
            Some(founder) if !self.has_marker => Standing::Founder(founder.identity),
            Some(_) | None => Standing::Waiting,
        }
    }

    /// If the member may start as a founder: its identity, and the incarnations that it must record.
    pub(super) fn may_found(&self, standings: &[Standing]) -> Option<(Identity, Incarnations)> {
        let Founder { identity, all_ids } = self.founder.as_ref()?;

        // In Kubernetes, the members share one marker, which the faster founders have just written.
        if self.has_marker && !founding::is_recorded(identity, standings) {
            return None;
        }

        let others = founding::decide(identity, all_ids, standings)?;
        Some((*identity, others))
    }

    /// Decides after a round without a place. `standings` are those of the members that have answered.
    pub(super) fn after_refusal(
        &self,
        refusal: &PlaceError,
        standings: &[Standing],
    ) -> Result<Wait, CannotHeal> {
        if self.others.is_empty() {
            let start_anew = self.start_anew_advice();
            return Err(CannotHeal::NoOtherMember { start_anew });
        }

        match refusal {
            PlaceError::NoQuorum if self.may_be_first_start(standings) => Ok(Wait::OtherFounders),
            PlaceError::NoQuorum if self.is_majority_lost(standings) => Ok(Wait::MajorityLost),
            PlaceError::NoQuorum => Ok(Wait::NoLeader),
            PlaceError::StillRunning => Ok(Wait::StillRunning),
            PlaceError::OtherReplacement(name) => Ok(Wait::OtherReplacement(name.clone())),
            PlaceError::NotListed if self.is_in_stateful_set => Ok(Wait::EarlierPods),
            PlaceError::NotListed => Err(CannotHeal::Removed {
                name: self.name.clone(),
                peer_urls: self.peer_urls.clone(),
            }),
            PlaceError::ForeignFiles => Err(CannotHeal::ForeignFiles),
            PlaceError::ForeignCertificate => Err(CannotHeal::ForeignCertificate),
        }
    }

    fn may_be_first_start(&self, standings: &[Standing]) -> bool {
        let is_founder = |standing: &Standing| matches!(standing, Standing::Founder(_));
        is_founder(&self.standing()) && standings.iter().all(is_founder)
    }

    fn is_majority_lost(&self, standings: &[Standing]) -> bool {
        let has_no_data = |standing: &&Standing| !matches!(standing, Standing::Running(_));
        let without_data = 1 + standings.iter().filter(has_no_data).count();
        let members = 1 + self.others.len();
        2 * without_data >= members
    }

    /// What the administrator can do to end the wait.
    pub(super) fn advice(&self, wait: &Wait) -> String {
        let start_anew = self.start_anew_advice();

        match wait {
            Wait::OtherFounders => "start the other members".to_owned(),
            Wait::NoLeader => "start the other members, and check that this machine reaches their \
                 peer ports (docs/store/recovery.md)"
                .to_owned(),
            Wait::MajorityLost if self.is_in_stateful_set => format!(
                "start the pods that have data. If a majority has lost its volumes, restore a \
                 backup, or continue with one pod (docs/store/helm.md){start_anew}"
            ),
            Wait::MajorityLost => format!(
                "start the members that have data. If a majority has lost its data, restore a \
                 backup, or start one member that has data with --force-new-cluster, and add the \
                 others again (docs/store/recovery.md; after `catena cluster init`, \
                 docs/operations/machines.md){start_anew}"
            ),
            Wait::StillRunning => {
                "stop that process, or check the peer URLs of this one".to_owned()
            }
            Wait::OtherReplacement(name) => {
                format!("wait; if {name} does not run, start it or remove it")
            }
            Wait::EarlierPods => {
                "wait until the leader has added the pods before this one".to_owned()
            }
        }
    }

    /// Empty unless this member is a founder that has a marker.
    fn start_anew_advice(&self) -> String {
        if !self.has_marker || self.founder.is_none() {
            return String::new();
        }
        format!(
            "; to begin with an empty store instead, run `{}` for each member, and restart them",
            self.delete_marker_command
        )
    }

    /// What another member has said, or why it has not answered.
    pub(super) fn describe(&self, url: &str, answer: &Result<Standing, NoAnswer>) -> String {
        match (answer, self.standing()) {
            (Ok(Standing::Founder(other)), Standing::Founder(own))
                if other.cluster_id != own.cluster_id =>
            {
                format!("{url} has another --initial-cluster or --initial-cluster-token")
            }
            (Ok(Standing::Founder(_) | Standing::Waiting), _) => {
                format!("{url} has no usable data")
            }
            (Ok(Standing::Running(_)), _) => format!("{url} runs"),
            (Err(error), _) => error.to_string(),
        }
    }
}

impl Wait {
    /// The reason for the log, given the refusal that has led to this wait.
    pub(super) fn reason(&self, refusal: &PlaceError) -> String {
        match self {
            Self::OtherFounders => {
                "a cluster is founded only when all its first members run and have no data"
                    .to_owned()
            }
            Self::NoLeader => {
                "this member reaches no leader that has a quorum without it".to_owned()
            }
            _ => refusal.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use catena_raft::founding::Standing::{Running, Waiting};

    use super::*;

    fn identity(member_id: u64) -> Identity {
        Identity {
            cluster_id: 7,
            member_id,
            incarnation: 100 + member_id,
        }
    }

    fn empty(member_id: u64) -> Standing {
        Standing::Founder(identity(member_id))
    }

    /// Member 1 of a cluster of this size, at its first start.
    fn founder(size: u64) -> Situation {
        Situation {
            name: "m1".to_owned(),
            peer_urls: vec!["http://m1".to_owned()],
            others: (2..=size).map(|id| format!("http://m{id}")).collect(),
            founder: Some(Founder {
                identity: identity(1),
                all_ids: (1..=size).collect(),
            }),
            delete_marker_command: "rm marker".to_owned(),
            ..Situation::default()
        }
    }

    /// The same member after the loss of its data directory.
    fn wiped(size: u64) -> Situation {
        Situation {
            has_marker: true,
            ..founder(size)
        }
    }

    fn damaged(size: u64) -> Situation {
        Situation {
            founder: None,
            ..wiped(size)
        }
    }

    #[test]
    fn member_founds_a_cluster_only_if_it_cannot_have_lost_data() {
        for (case, situation, standings, expected) in [
            ("alone", founder(1), vec![], true),
            ("all empty", founder(3), vec![empty(2), empty(3)], true),
            ("one is silent", founder(3), vec![empty(2)], false),
            ("one waits", founder(3), vec![empty(2), Waiting], false),
            ("marker", wiped(3), vec![empty(2), empty(3)], false),
            ("alone with a marker", wiped(1), vec![], false),
            ("recorded", wiped(3), vec![Running(Some(101))], true),
            ("other directory", founder(3), vec![Running(Some(5))], false),
            ("damaged", damaged(3), vec![Running(Some(101))], false),
        ] {
            let founds = situation.may_found(&standings).is_some();
            assert_eq!(founds, expected, "{case}");
        }
    }

    #[test]
    fn majority_counts_as_lost_only_if_its_members_say_so() {
        for (situation, standings, expected) in [
            (founder(3), vec![], Wait::OtherFounders),
            (founder(3), vec![empty(2)], Wait::OtherFounders),
            (founder(3), vec![Running(None)], Wait::NoLeader),
            (founder(3), vec![Waiting], Wait::MajorityLost),
            (wiped(2), vec![], Wait::MajorityLost),
            (wiped(3), vec![], Wait::NoLeader),
            (wiped(3), vec![empty(2)], Wait::MajorityLost),
            (wiped(4), vec![Waiting], Wait::MajorityLost),
            (wiped(5), vec![Waiting], Wait::NoLeader),
        ] {
            let wait = situation.after_refusal(&PlaceError::NoQuorum, &standings);
            assert_eq!(wait, Ok(expected), "{:?}: {standings:?}", situation.others);
        }
    }

    #[test]
    fn member_gives_up_only_if_waiting_cannot_help() {
        let pod = Situation {
            is_in_stateful_set: true,
            ..wiped(3)
        };

        for (situation, refusal, gives_up) in [
            (wiped(3), PlaceError::StillRunning, false),
            (wiped(3), PlaceError::OtherReplacement("m2".into()), false),
            (pod, PlaceError::NotListed, false),
            (wiped(3), PlaceError::NotListed, true),
            (wiped(3), PlaceError::ForeignFiles, true),
            (wiped(3), PlaceError::ForeignCertificate, true),
            (wiped(1), PlaceError::NoQuorum, true),
        ] {
            let decision = situation.after_refusal(&refusal, &[]);
            assert_eq!(decision.is_err(), gives_up, "{refusal}");
        }
    }

    #[test]
    fn removed_member_names_the_command_that_adds_it() {
        let decision = wiped(3).after_refusal(&PlaceError::NotListed, &[]);
        let message = decision.unwrap_err().to_string();
        assert!(
            message.contains(" etcdctl member add m1 --peer-urls=http://m1`"),
            "{message}"
        );
    }

    #[test]
    fn deleting_the_marker_is_advised_only_where_it_helps() {
        for (situation, expected) in [(wiped(3), true), (founder(3), false), (damaged(3), false)] {
            let advice = situation.advice(&Wait::MajorityLost);
            assert_eq!(advice.contains("`rm marker`"), expected, "{advice}");
        }
    }
}
