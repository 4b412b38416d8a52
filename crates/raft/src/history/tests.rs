//! The decisions about histories, without a network.

use std::path::Path;

use catena_runtime::Runtime;
use catena_store::Position;

use super::{Acknowledged, HistoryGuard, LeaderCheck, LogOrder, records, terms::AppliedTerms};
use crate::{Remedy, data_dir::DataDirPaths, node::StopSignal, types::Vote};

fn at(term: u64, index: u64) -> Position {
    Position { term, index }
}

/// The terms of all logs with up to five entries in four terms.
fn all_logs() -> Vec<Vec<u64>> {
    let mut logs = vec![Vec::new()];
    let mut next = 0;
    while logs[next].len() < 5 {
        let log: Vec<u64> = logs[next].clone();
        let terms = log.last().copied().unwrap_or(1)..=4;
        logs.extend(terms.map(|term| [&log[..], &[term]].concat()));
        next += 1;
    }
    logs
}

/// The summary of a member that has received the first `skipped` entries in a snapshot.
fn summary(log: &[u64], skipped: usize) -> AppliedTerms {
    let mut terms = AppliedTerms::default();
    for (index, term) in (0..).zip(log).skip(skipped) {
        terms.record(at(*term, index), Some(index));
    }
    terms
}

/// M11.
#[test]
fn histories_differ_exactly_if_neither_continues_the_other() {
    let logs = all_logs();
    for one in &logs {
        for other in &logs {
            let differ = !one.starts_with(other) && !other.starts_with(one);
            let own = summary(one, 0);
            assert_eq!(
                own.differs_from(&summary(other, 0)),
                differ,
                "{one:?}, {other:?}"
            );

            let partial = summary(other, 2);
            let is_found = own.differs_from(&partial);
            assert!(differ || !is_found, "{one:?}, {other:?}");
            assert_eq!(partial.differs_from(&own), is_found, "{one:?}, {other:?}");
        }
    }
}

#[test]
fn two_leaders_of_one_term_differ_by_their_first_batch() {
    let [one, other] = [7, 8].map(|batch_id| {
        let mut terms = AppliedTerms::default();
        assert!(terms.record(at(2, 5), None));
        assert!(terms.record(at(2, 6), Some(batch_id)));
        assert!(!terms.record(at(2, 7), Some(1)));
        terms
    });
    assert!(one.differs_from(&other), "the second leader is not noticed");
}

fn order() -> LogOrder {
    LogOrder {
        vote: Some(Vote::new(3, 1)),
        appended: Some(at(3, 10)),
        committed: Some(at(2, 8)),
        applied: Some(at(2, 7)),
    }
}

#[test]
fn log_never_moves_backwards() {
    let refused = [
        order().save_vote(Vote::new_committed(2, 1)),
        order().save_vote(Vote::new(3, 2)),
        order().append(at(2, 11)),
        order().append(at(3, 12)),
        order().commit(None),
        order().commit(Some(at(3, 7))),
        order().truncate_after(Some(at(2, 7))),
        order().truncate_after(None),
        order().apply(at(2, 9)),
        order().apply(at(1, 8)),
        LogOrder::default().apply(at(1, 1)),
    ];
    assert!(
        refused.iter().all(Result::is_err),
        "not all are refused: {refused:?}"
    );

    let accepted = [
        order().save_vote(Vote::new_committed(3, 2)),
        order().save_vote(Vote::new(4, 2)),
        order().append(at(4, 11)),
        order().commit(Some(at(3, 10))),
        order().truncate_after(Some(at(2, 8))),
        order().apply(at(2, 8)),
    ];
    assert!(accepted.iter().all(Result::is_ok), "{accepted:?}");
}

fn open(dir: &Path) -> HistoryGuard {
    let runtime = Runtime::system();
    let paths = DataDirPaths::new(dir);
    runtime.disk.create_dir_all(paths.member()).unwrap();
    HistoryGuard::open(runtime, paths, StopSignal::new(), order()).unwrap()
}

/// M10.
#[tokio::test]
async fn vote_floor_outlives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let guard = open(dir.path());
    for harmless in [
        Acknowledged::Committed(at(3, 10)),
        Acknowledged::Matched {
            term: 2,
            entry: at(2, 20),
        },
    ] {
        assert!(!guard.detect_rollback(harmless, Some(at(4, 30))).await);
    }
    assert!(guard.may_lead(Some(at(3, 10))) && guard.check_may_force().is_ok());
    assert!(
        guard
            .detect_rollback(Acknowledged::Committed(at(3, 11)), Some(at(4, 30)))
            .await
    );

    let guard = open(dir.path());
    assert!(!guard.may_lead(Some(at(4, 29))), "an outdated log may lead");
    assert!(guard.may_lead(Some(at(4, 30))));
    assert!(guard.is_vote_outdated() && guard.check_may_force().is_err());
    assert_eq!(
        guard.check_leader(3, std::iter::empty()),
        LeaderCheck::Outdated
    );

    guard.record_applied(at(4, 30), None);
    assert!(guard.check_may_force().is_ok());
}

#[test]
fn only_a_current_leader_can_contradict_the_applied_entries() {
    let dir = tempfile::tempdir().unwrap();
    let guard = open(dir.path());
    for (term, entry, expected) in [
        (3, at(2, 7), LeaderCheck::Pass),
        (3, at(3, 8), LeaderCheck::Pass),
        (3, at(3, 7), LeaderCheck::OtherHistory),
        (4, at(1, 9), LeaderCheck::OtherHistory),
        (1, at(1, 9), LeaderCheck::Pass),
    ] {
        assert_eq!(
            guard.check_leader(term, [entry].into_iter()),
            expected,
            "{entry:?}"
        );
    }
}

#[test]
fn flipped_bit_in_a_record_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("terms");
    let disk = Runtime::system().disk;
    records::write(disk.as_ref(), &path, &summary(&[1, 1, 2], 0)).unwrap();
    let intact = std::fs::read(&path).unwrap();
    for byte in 0..intact.len() {
        let mut damaged = intact.clone();
        damaged[byte] ^= 1;
        std::fs::write(&path, damaged).unwrap();
        let error = records::read::<AppliedTerms>(disk.as_ref(), &path).unwrap_err();
        assert_eq!(error.remedy(), Remedy::Replace);
    }
}
