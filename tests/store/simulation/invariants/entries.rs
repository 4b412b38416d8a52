//! Entries that some member has applied, which are therefore committed.

use std::collections::{BTreeMap, BTreeSet};

use catena_raft::AppliedEntry;
use catena_store::Position;

/// A committed entry.
struct Committed {
    term: u64,
    checksum: u32,
    /// The revision of the store after the entry.
    revision: i64,
}

/// The committed entries and the voters, by index.
#[derive(Default)]
pub(super) struct Entries {
    committed: BTreeMap<u64, Committed>,
    /// The voters from each index on.
    configurations: BTreeMap<u64, BTreeSet<u64>>,
    /// The members whose removal the operator has requested.
    pub(super) leaving: BTreeSet<u64>,
}

impl Entries {
    /// Sets the initial voters.
    pub(super) fn set_initial_voters(&mut self, initial: BTreeSet<u64>) {
        self.configurations.insert(0, initial);
    }

    /// Records and checks an applied entry.
    pub(super) fn applied(&mut self, member: u64, entry: &AppliedEntry<'_>) {
        let Position { term, index } = entry.position;
        let new = Committed {
            term,
            checksum: checksum(entry.commands),
            revision: entry.revision,
        };

        match self.committed.get(&index) {
            Some(known) => {
                assert!(
                    known.term == new.term && known.checksum == new.checksum,
                    "simulation invariant 7: member {member:x} applies another entry at {index}, of term {term} instead of {}",
                    known.term
                );
                assert_eq!(
                    known.revision, new.revision,
                    "simulation invariant 14: revision after entry {index} on member {member:x}"
                );
            }
            None => {
                self.check_revision(member, index, new.revision);
                self.committed.insert(index, new);
            }
        }

        if let Some(voters) = &entry.voters {
            self.configure(index, voters);
        }
    }

    fn check_revision(&self, member: u64, index: u64, revision: i64) {
        let before = self.committed.range(..index).next_back();
        let after = self.committed.range(index..).next();
        let rises = before.is_none_or(|(_, before)| before.revision <= revision)
            && after.is_none_or(|(_, after)| revision <= after.revision);
        assert!(
            rises,
            "simulation invariant 14: revision {revision} after entry {index} on member {member:x} is out of order"
        );
    }

    fn configure(&mut self, index: u64, voters: &BTreeSet<u64>) {
        if let Some(known) = self.configurations.get(&index) {
            assert_eq!(
                known, voters,
                "simulation invariant 7: voters from entry {index} on"
            );
            return;
        }
        let before = self.voters_at(index);
        let moved = before.symmetric_difference(voters).count();
        assert!(
            moved <= 1,
            "simulation invariant 19: entry {index} moves from {before:?} to {voters:?}"
        );
        self.configurations.insert(index, voters.clone());
    }

    /// Checks a snapshot that replaced all entries up to `position`.
    pub(super) fn installed(&self, member: u64, position: Position, revision: i64) {
        // The sender has applied the entry, so it is known.
        let known = self.committed.get(&position.index);
        let known = known.map(|known| (known.term, known.revision));
        assert_eq!(
            known,
            Some((position.term, revision)),
            "simulation invariant 7: member {member:x} installs a snapshot of {position:?}"
        );
    }

    /// The voters for the entry at `index`.
    pub(super) fn voters_at(&self, index: u64) -> BTreeSet<u64> {
        let configuration = self.configurations.range(..=index).next_back();
        configuration
            .map(|(_, voters)| voters.clone())
            .unwrap_or_default()
    }

    /// The voters for the entry at `index`, followed by all later sets of voters.
    pub(super) fn voters_from(&self, index: u64) -> impl Iterator<Item = BTreeSet<u64>> {
        let at = self.voters_at(index);
        let later = self.configurations.range(index.saturating_add(1)..);
        std::iter::once(at).chain(later.map(|(_, voters)| voters.clone()))
    }

    /// The voters after the removal of a member that the operator has requested, or after the
    /// promotion of one of `members`.
    pub(super) fn requested_voters(&self, members: &BTreeSet<u64>) -> Vec<BTreeSet<u64>> {
        let voters = self.voters();
        let changed = (voters.intersection(&self.leaving)).chain(members.difference(&voters));
        changed.map(|id| &voters ^ &BTreeSet::from([*id])).collect()
    }

    /// The current voters according to the last applied configuration.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        self.voters_at(u64::MAX)
    }

    /// The last entry of a term below `term` that some member has applied.
    pub(super) fn last_before(&self, term: u64) -> Option<Position> {
        let mut entries = self.committed.iter().rev();
        let (index, known) = entries.find(|(_, known)| known.term < term)?;
        Some(Position {
            term: known.term,
            index: *index,
        })
    }

    /// Whether an entry of a log differs from the applied one.
    pub(super) fn contradicts(&self, position: Position, checksum: u32) -> bool {
        self.committed
            .get(&position.index)
            .is_some_and(|known| known.term == position.term && known.checksum != checksum)
    }
}

pub(super) fn checksum(commands: &[u8]) -> u32 {
    crc32c::crc32c(commands)
}
