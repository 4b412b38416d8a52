//! Decides which of two histories continues.
//!
//! A quorum alone does not decide: members that return from before a growth of the cluster are a
//! quorum of their old configuration. So a member gives way only to more voters than its own side
//! can have. Two sides can then never stop each other.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{node::Shared, types::Peer};

/// Voters by their ids.
pub(super) type Voters = BTreeMap<u64, Peer>;

/// What a member tells one of another cluster, with which it exchanges no reports.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Side {
    voters: Voters,
    supporters: Voters,
    is_restored: bool,
}

impl Side {
    pub(crate) fn of(shared: &Shared) -> Self {
        Self {
            voters: voters(shared),
            supporters: supporters(shared),
            is_restored: shared.applier.history.is_restored(),
        }
    }

    /// Whether the `others` are a restored cluster that works, and that expects a member at `url`.
    pub(crate) fn is_replaced_by(&self, others: &[Self], url: &String) -> bool {
        let leads = |other: &Self| {
            let is_expected = other
                .voters
                .values()
                .any(|peer| peer.peer_urls.contains(url));
            is_expected && is_outnumbered(&self.voters, &other.supporters)
        };
        others.iter().any(|other| other.is_restored) && others.iter().any(leads)
    }
}

/// The voters in the configuration of this member.
pub(super) fn voters(shared: &Shared) -> Voters {
    let mut configuration = shared.consensus.configuration();
    configuration
        .peers
        .retain(|id, _| configuration.voters.contains(id));
    configuration.peers
}

/// The voters that have just confirmed this leader, including itself. Empty without a quorum.
pub(super) fn supporters(shared: &Shared) -> Voters {
    let Some(term) = shared.leadership.borrow().led_term() else {
        return Voters::new();
    };
    let answers = &shared.applier.heartbeat_answers;
    let confirming = answers.within(shared.settings.election / 2, term, shared.now());
    let mut voters = voters(shared);
    let quorum = voters.len() / 2 + 1;
    voters.retain(|id, _| confirming.contains(id) || *id == shared.identity.member_id);
    if voters.len() < quorum {
        voters.clear();
    }
    voters
}

/// Whether the `supporters` of another history outnumber the remaining `own` voters.
pub(super) fn is_outnumbered(own: &Voters, supporters: &Voters) -> bool {
    // Healing and restores change the id of a machine, but not its URL.
    let urls: Vec<&String> = supporters
        .values()
        .flat_map(|peer| &peer.peer_urls)
        .collect();
    let remaining = own.iter().filter(|(id, peer)| {
        !supporters.contains_key(id) && !peer.peer_urls.iter().any(|url| urls.contains(&url))
    });
    supporters.len() > remaining.count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last digit of an id names the machine.
    fn voters(ids: &[u64]) -> Voters {
        let peer = |id: u64| Peer {
            name: String::new(),
            peer_urls: vec![format!("http://m{}", id % 10)],
        };
        ids.iter().map(|id| (*id, peer(*id))).collect()
    }

    /// M11.
    #[test]
    fn only_the_smaller_side_gives_way() {
        let cases: [(&[u64], &[u64], bool); 9] = [
            (&[1, 2, 3], &[], false),
            (&[1, 2, 3], &[1, 2], true),
            (&[1, 2, 3], &[11, 12], true),
            (&[1, 2, 3], &[1], false),
            (&[1], &[2, 3], true),
            (&[1], &[1], true),
            (&[1, 2, 3, 4, 5], &[1, 2], false),
            (&[1, 2, 3], &[3, 4, 5], true),
            (&[1, 2, 3], &[3, 4], false),
        ];

        for (own, supporters, expected) in cases {
            let gives_way = is_outnumbered(&voters(own), &voters(supporters));
            assert_eq!(gives_way, expected, "{own:?} against {supporters:?}");
        }
    }
}
