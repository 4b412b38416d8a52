//! Every injected bug is reported as a violation of the guarantee that it breaks.

use super::{
    super::{Guarantee, Verdict, by_revision, linearizable},
    bugs::{Bug, BugInjector},
    changes, invalid, members, plan,
    run::{Plan, history},
};

/// Bugs of the store, and the guarantee that each breaks.
const STORE_BUGS: &[(Bug, Guarantee)] = &[
    (Bug::AcknowledgedWriteLost, Guarantee::K1),
    (Bug::AppliedTwice, Guarantee::K8),
    (Bug::UnknownAppliedTwice, Guarantee::K8),
    (Bug::RefusedAndApplied, Guarantee::K9),
    (Bug::PartlyApplied, Guarantee::K3),
    (Bug::WrongBranch, Guarantee::K4),
    (Bug::CompareSeesWrites, Guarantee::K4),
    (Bug::WrongOrder, Guarantee::K4),
    (Bug::RevisionSkipped, Guarantee::K5),
    (Bug::VersionNotReset, Guarantee::K5),
    (Bug::CreateRevisionMoves, Guarantee::K5),
    (Bug::StaleRead, Guarantee::K2),
    (Bug::ReadOfUnknownValue, Guarantee::K2),
    (Bug::AppliedBeforeCall, Guarantee::K2),
    (Bug::UnrequestedPut, Guarantee::K2),
    (Bug::UnrequestedDelete, Guarantee::K2),
    (Bug::SerializableGoesBack, Guarantee::K6),
    (Bug::SerializableMixed, Guarantee::K6),
    (Bug::PastReadShowsPresent, Guarantee::K7),
    (Bug::CompactedRead, Guarantee::K7),
    (Bug::FutureRead, Guarantee::K7),
    (Bug::FalseCompactedError, Guarantee::K7),
    (Bug::FalseFutureError, Guarantee::K7),
    (Bug::LeaseEndsEarly, Guarantee::L1),
    (Bug::LeaseNeverEnds, Guarantee::L2),
    (Bug::LeaseKeepsOneKey, Guarantee::L2),
    (Bug::RenewedAfterEnd, Guarantee::L3),
    (Bug::RenewalRefused, Guarantee::L1),
    (Bug::AttachedAfterEnd, Guarantee::L3),
];

/// Bugs that the search for a linearization also finds: those that concern current pairs, or leases
/// that have ended.
const FOUND_BY_SEARCH: &[Bug] = &[
    Bug::AcknowledgedWriteLost,
    Bug::AppliedTwice,
    Bug::UnknownAppliedTwice,
    Bug::RefusedAndApplied,
    Bug::PartlyApplied,
    Bug::WrongBranch,
    Bug::CompareSeesWrites,
    Bug::WrongOrder,
    Bug::StaleRead,
    Bug::ReadOfUnknownValue,
    Bug::AppliedBeforeCall,
    Bug::UnrequestedPut,
    Bug::RenewedAfterEnd,
];

/// Changes to a correct history, and the guarantee that each breaks.
const HISTORY_CHANGES: &[(&str, changes::Modification, Guarantee)] = &[
    ("event lost", changes::event_lost, Guarantee::W4),
    (
        "part of a revision lost",
        changes::part_of_revision_lost,
        Guarantee::W3,
    ),
    ("event twice", changes::event_twice, Guarantee::W2),
    ("events swapped", changes::events_swapped, Guarantee::W1),
    (
        "revision in two responses",
        changes::revision_in_two_responses,
        Guarantee::W3,
    ),
    (
        "progress ahead of the events",
        changes::progress_ahead,
        Guarantee::W6,
    ),
    ("value changed", changes::value_changed, Guarantee::W4),
    ("members disagree", changes::members_disagree, Guarantee::H1),
    ("prev_kv wrong", changes::prev_wrong, Guarantee::W7),
    ("prev_kv missing", changes::prev_missing, Guarantee::W7),
    ("filter ignored", changes::filter_ignored, Guarantee::W7),
    (
        "events before the start",
        changes::events_before_start,
        Guarantee::W9,
    ),
    (
        "progress before the start",
        changes::progress_before_start,
        Guarantee::W9,
    ),
    (
        "gap at resumption",
        changes::gap_at_resumption,
        Guarantee::W5,
    ),
    (
        "canceled without compaction",
        changes::canceled_without_compaction,
        Guarantee::W5,
    ),
    (
        "events before created",
        changes::events_before_created,
        Guarantee::W7,
    ),
    (
        "header behind its events",
        changes::header_behind,
        Guarantee::W1,
    ),
    (
        "stops before the end",
        changes::stops_before_the_end,
        Guarantee::W4,
    ),
    (
        "history rewritten",
        changes::history_rewritten,
        Guarantee::K1,
    ),
    ("events late", changes::events_late, Guarantee::W8),
    (
        "watch falls silent",
        changes::watch_falls_silent,
        Guarantee::W8,
    ),
    (
        "member ends differently",
        members::member_ends_differently,
        Guarantee::H1,
    ),
    (
        "member ends behind",
        members::member_ends_behind,
        Guarantee::K1,
    ),
    ("hash differs", members::hash_differs, Guarantee::H1),
    (
        "key appears at the end",
        members::key_appears_at_end,
        Guarantee::H1,
    ),
    (
        "unknown recorded as ok",
        members::unknown_outcome_recorded_as_ok,
        Guarantee::K1,
    ),
];

/// Changes that make a history invalid.
const INVALID: &[(&str, changes::Modification)] = &[
    ("end missing", invalid::end_missing),
    ("line lost", invalid::line_lost),
    ("fault unproved", invalid::fault_unproved),
    ("token shared by two operations", invalid::token_shared),
    (
        "client shared by concurrent operations",
        invalid::client_shared,
    ),
    ("no watches", invalid::no_watches),
    ("no final states", invalid::no_final_states),
    ("unknown returned", invalid::unknown_returned),
];

/// Seeds that are tried until a bug occurs in a run.
const TRIES: u64 = 20;

/// Runs the store with a bug; returns a description if the check does not find it.
fn undetected(bug: Bug, guarantee: Guarantee) -> Option<String> {
    let checked = (0..TRIES).find_map(|seed| {
        let bugs = BugInjector::new(bug);
        let (history, occurred) = history(Plan { bugs, ..plan(seed) });
        occurred.then(|| (seed, by_revision(&history), linearizable(&history)))
    });
    let Some((seed, verdict, other)) = checked else {
        return Some(format!("{bug:?} did not occur in {TRIES} runs"));
    };
    let found = !FOUND_BY_SEARCH.contains(&bug) || !other.violations.is_empty();
    (!verdict.violates(guarantee) || !found)
        .then(|| format!("{bug:?}, seed {seed}: {verdict}\nby search: {other}"))
}

/// Changes a correct history; returns a description if the check does not report it as expected.
fn unreported(
    name: &str,
    bug: changes::Modification,
    right: impl Fn(&Verdict) -> bool,
) -> Option<String> {
    let checked = (0..TRIES).find_map(|seed| {
        let (mut history, _) = history(plan(seed));
        bug(&mut history).then(|| (seed, by_revision(&history)))
    });
    match checked {
        None => Some(format!("{name}: not possible in {TRIES} runs")),
        Some((_, verdict)) if right(&verdict) => None,
        Some((seed, verdict)) => Some(format!("{name}, seed {seed}: {verdict}")),
    }
}

fn assert_none(missed: &[String]) {
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}

#[test]
fn store_bugs_are_detected() {
    let missed = STORE_BUGS
        .iter()
        .filter_map(|(bug, guarantee)| undetected(*bug, *guarantee));
    assert_none(&missed.collect::<Vec<_>>());
}

#[test]
fn watch_and_member_bugs_are_detected() {
    let missed = HISTORY_CHANGES.iter().filter_map(|(name, bug, guarantee)| {
        unreported(name, *bug, |verdict| verdict.violates(*guarantee))
    });
    assert_none(&missed.collect::<Vec<_>>());
}

#[test]
fn invalid_histories_are_rejected() {
    let missed = INVALID.iter().filter_map(|(name, bug)| {
        unreported(name, *bug, |verdict| {
            !verdict.defects.is_empty() && !verdict.passed()
        })
    });
    assert_none(&missed.collect::<Vec<_>>());
}
