//! Votes and elections.

use std::collections::BTreeMap;

use catena_raft::VoteRecord;

/// The votes of all members.
#[derive(Default)]
pub(super) struct Votes {
    /// The candidate, by voter and term.
    cast: BTreeMap<(u64, u64), u64>,
    /// The leader of each term.
    pub(super) elected: BTreeMap<u64, u64>,
    /// The highest term of each voter.
    terms: BTreeMap<u64, u64>,
    /// Term and leader of the elections since the last check.
    pub(super) new_leaders: Vec<(u64, u64)>,
}

impl Votes {
    pub(super) fn forget(&mut self, voter: u64) {
        self.terms.remove(&voter);
        self.cast.retain(|(id, _), _| *id != voter);
    }

    pub(super) fn highest_term(&self) -> u64 {
        self.terms.values().copied().max().unwrap_or(0)
    }

    pub(super) fn record(&mut self, voter: u64, vote: VoteRecord) {
        let VoteRecord {
            term,
            candidate,
            elected,
        } = vote;

        let highest = self.terms.entry(voter).or_default();
        assert!(
            term >= *highest,
            "simulation invariant 8: member {voter:x} goes back from term {highest} to {term}"
        );
        *highest = term;

        if elected {
            let leader = *self.elected.entry(term).or_insert(candidate);
            assert_eq!(
                leader, candidate,
                "simulation invariant 1: two leaders in term {term}, says member {voter:x}"
            );
            if voter == candidate {
                self.new_leaders.push((term, candidate));
            }
        } else {
            // A member that follows an elected leader did not necessarily vote for it.
            let first = *self.cast.entry((voter, term)).or_insert(candidate);
            assert_eq!(
                first, candidate,
                "simulation invariant 2: member {voter:x} votes twice in term {term}"
            );
        }
    }
}
