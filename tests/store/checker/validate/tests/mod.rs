//! Tests of both checks: correct histories pass, and every injected bug is found.
//!
//! The histories come from a [small store](store) that shares no code with the checks, with
//! [clients](run), lagging members, and [watches](watchers) that are resumed. The store can have
//! one of many [bugs](bugs), and a correct history can be [changed](changes) afterwards.

mod bugs;
mod changes;
mod detection;
mod invalid;
mod members;
mod run;
mod speed;
mod store;
mod watchers;

use super::{Verdict, by_revision, linearizable};
use crate::history::History;
use bugs::BugInjector;
use run::{Plan, history};

/// Number of correct histories.
const LEGAL: u64 = 300;
/// Operations of each.
const OPERATIONS: u64 = 600;

fn plan(seed: u64) -> Plan {
    Plan {
        seed,
        operations: OPERATIONS,
        bugs: BugInjector::none(),
    }
}

fn assert_passed(seed: u64, verdict: &Verdict) {
    assert!(verdict.passed(), "seed {seed}: {verdict}");
}

#[test]
fn correct_histories_pass() {
    let check_seeds = |seeds: std::ops::Range<u64>| {
        for seed in seeds {
            let (history, _) = history(plan(seed));
            assert_passed(seed, &by_revision(&history));
            assert_passed(seed, &linearizable(&history));
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check_seeds(0..LEGAL / 2));
        check_seeds(LEGAL / 2..LEGAL);
    });
}

#[test]
fn stored_history_gets_the_same_verdict() {
    let (mut original, _) = history(plan(1));
    assert!(changes::event_lost(&mut original));
    let file = tempfile::NamedTempFile::new().unwrap();
    original.write_to(file.path()).unwrap();
    let read = History::read_from(file.path()).unwrap();
    assert_eq!(read.records.len(), original.records.len());
    for (one, other) in read.records.iter().zip(&original.records) {
        assert_eq!(one, other);
    }
    assert_eq!(by_revision(&read), by_revision(&original));
}
