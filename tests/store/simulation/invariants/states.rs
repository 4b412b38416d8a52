//! The state that members hold in memory.

use std::collections::BTreeMap;

use catena_store::Position;

use crate::{
    cluster::{Cluster, Process},
    sim::{Event, count_event},
};

/// Everything seen of the members' states so far.
#[derive(Default)]
pub(super) struct States {
    /// The digest of the state after each entry at which a member was checked.
    digests: BTreeMap<u64, Digest>,
    /// The last state of each process.
    last: BTreeMap<u64, LastState>,
    /// The member that counted down the leases in each term.
    lessors: BTreeMap<u64, u64>,
}

/// A digest of the complete state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Digest {
    pairs: (u32, i64, i64),
    rest: u32,
}

#[derive(Clone, Copy)]
struct LastState {
    process_number: u64,
    term: u64,
    applied: Option<Position>,
    compacted: i64,
    purged: u64,
}

impl States {
    /// Compares each member with all others, and with its previous state.
    pub(super) fn check(&mut self, cluster: &Cluster) {
        for process in cluster.running() {
            self.check_equal(&process);
            self.check_progress(&process);
            self.check_lessor(&process);
        }
    }

    fn check_equal(&mut self, process: &Process) {
        let Some(applied) = process.node.reader().applied() else {
            return;
        };
        let digest = digest(process);
        let known = self.digests.entry(applied.index).or_insert(digest.clone());
        assert_eq!(
            *known, digest,
            "simulation invariant 10: state of member {:x} after entry {}",
            process.id, applied.index
        );
    }

    fn check_progress(&mut self, process: &Process) {
        let (status, reader) = (process.node.status(), process.node.reader());
        let now = LastState {
            process_number: process.process_number,
            term: status.term,
            applied: reader.applied(),
            compacted: reader.compacted(),
            purged: status.purged,
        };

        assert!(
            status.purged <= status.applied,
            "simulation invariant 9: member {:x} has purged what it has not applied: {status:?}",
            process.id
        );

        let before = self.last.insert(process.id, now);
        let Some(before) = before.filter(|before| before.process_number == now.process_number)
        else {
            return;
        };
        assert!(
            before.term <= now.term && before.applied <= now.applied && before.purged <= now.purged,
            "simulation invariant 8: member {:x} goes back to {status:?}",
            process.id
        );

        if before.purged < now.purged {
            count_event(Event::LogPurged);
        }
        assert!(
            before.compacted <= now.compacted,
            "simulation invariant 18: the compacted revision of member {:x} goes back",
            process.id
        );
    }

    fn check_lessor(&mut self, process: &Process) {
        let Some(term) = process.core.lessor_term() else {
            return;
        };
        let lessor = *self.lessors.entry(term).or_insert(process.id);
        assert_eq!(
            lessor, process.id,
            "simulation invariant 17: two members count down the leases in term {term}"
        );
    }
}

fn digest(process: &Process) -> Digest {
    let reader = process.node.reader();
    let pairs = reader.hash_kv(0).expect("the store can be hashed");
    let rest = format!(
        "{:?} {:?} {:?} {:?}",
        reader.leases(),
        reader.members(),
        reader.alarms(),
        reader.cluster_version()
    );
    Digest {
        pairs: (pairs.hash, pairs.compact_revision, pairs.revision),
        rest: crc32c::crc32c(rest.as_bytes()),
    }
}
