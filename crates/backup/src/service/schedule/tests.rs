//! The cases of the plan. All times are seconds since 1970, when the instance has also started.

use std::time::Duration;

use super::{
    age::Now,
    plan::{Verdict::*, *},
};
use crate::{
    archive::Manifest,
    databases::Databases,
    names::file_name,
    records::{Deletion, Instance, Problem, Reports, Schedule},
    retention::{Files, Policy},
};

const POLICY: Policy = Policy {
    interval: Duration::from_secs(100),
    keep: 2,
};

fn at(second: i64) -> Now {
    Now {
        wall_ms: second * 1000,
        uptime: Duration::from_secs(second.unsigned_abs()),
    }
}

fn name(second: i64) -> String {
    file_name(second * 1000, true)
}

fn files(seconds: &[i64]) -> Files {
    seconds.iter().map(|&second| (name(second), 1)).collect()
}

fn problem() -> Problem {
    Problem {
        machine: "a".to_owned(),
        text: "failed".to_owned(),
    }
}

/// Machine `a` has the database `orders`, and has saved a backup at second 10. `b` has a copy.
fn healthy() -> State {
    let instance = |databases| Instance {
        interval_ms: Some(100_000),
        databases,
        files: files(&[10]),
        ..Instance::default()
    };
    let schedule = Schedule {
        file: name(10),
        since_ms: 10_000,
        machine: "a".to_owned(),
        databases: vec!["orders".to_owned()],
        ..Schedule::default()
    };
    let instances = [
        ("a".to_owned(), instance(schedule.databases.clone())),
        ("b".to_owned(), instance(Vec::new())),
    ];
    let reports = Reports {
        schedule: Some(schedule),
        instances: instances.into(),
        ..Reports::default()
    };

    let mut databases = Databases::default();
    databases.required = [("orders".to_owned(), "orders.db".to_owned())].into();
    State { reports, databases }
}

fn changed(change: impl FnOnce(&mut State)) -> State {
    let mut state = healthy();
    change(&mut state);
    state
}

impl State {
    fn schedule(&mut self) -> &mut Schedule {
        self.reports.schedule.as_mut().unwrap()
    }

    fn instance(&mut self, id: &str) -> &mut Instance {
        self.reports.instances.get_mut(id).unwrap()
    }

    fn verdict(&self, saves: &mut Saves, id: &str, second: i64) -> Verdict {
        saves.decide(self, &self.reports.instances[id], POLICY, at(second))
    }
}

#[test]
fn due_backup_is_saved_by_the_instance_with_the_most_databases() {
    let healthy = healthy();
    let first = changed(|state| state.reports.schedule = None);
    let failed = changed(|state| state.schedule().failure = Some(problem()));
    let lost = changed(|state| state.schedule().file = name(11));
    let extended = changed(|state| state.schedule().databases.clear());
    let a_is_off = changed(|state| state.instance("a").interval_ms = None);

    for (case, state, id, second, expected) in [
        ("within the interval", &healthy, "a", 109, NotDue),
        ("after the interval", &healthy, "a", 110, Save),
        ("fewer databases", &healthy, "b", 110, LeaveToOther),
        ("only b has a schedule", &a_is_off, "b", 110, Save),
        ("just started", &first, "a", 3, Pause),
        ("first backup", &first, "a", 4, Save),
        ("last attempt failed", &failed, "a", 20, Save),
        ("no machine has the last", &lost, "a", 20, Save),
        ("new database", &extended, "a", 11, Save),
    ] {
        let verdict = state.verdict(&mut Saves::default(), id, second);
        assert_eq!(verdict, expected, "{case}");
    }
}

/// Y8.
#[test]
fn deletion_of_all_keys_gives_one_incomplete_backup_until_it_is_undone() {
    let emptied = changed(|state| state.reports.schedule = None);
    let with_incomplete = |state: &mut State| {
        state.instance("a").files = [(file_name(65_000, false), 1)].into();
        state.schedule().failure = Some(problem());
    };
    let undone = changed(with_incomplete);
    let mut reported = changed(with_incomplete);
    reported.reports.deletions = vec![Deletion {
        revision: 7,
        prefix: "/auth/v1/default/".to_owned(),
    }];

    let mut saves = Saves::default();
    for (second, state, expected) in [
        (50, &healthy(), NotDue),
        (64, &emptied, Pause),
        (65, &emptied, Save),
        (90, &reported, Pause),
        (92, &undone, Save),
    ] {
        assert_eq!(state.verdict(&mut saves, "a", second), expected, "{second}");
    }
}

#[test]
fn missing_database_gives_one_incomplete_backup_in_each_interval() {
    let lacking = changed(|state| state.instance("a").databases.clear());
    let covered = changed(|state| {
        state.instance("a").databases.clear();
        state.instance("b").files = [(file_name(125_000, false), 1)].into();
        state.schedule().failure = Some(problem());
    });
    let mut saves = Saves::default();

    for (second, state, expected, may_delete) in [
        (50, &lacking, NotDue, true),
        (110, &lacking, WaitForDatabase, false),
        (124, &lacking, WaitForDatabase, false),
        (125, &lacking, Save, false),
        (224, &covered, WaitForDatabase, false),
        (225, &covered, Save, false),
        (230, &healthy(), Save, true),
        (240, &lacking, WaitForDatabase, false),
    ] {
        assert_eq!(state.verdict(&mut saves, "a", second), expected, "{second}");
        assert_eq!(saves.may_delete(), may_delete, "{second}");
    }
}

#[test]
fn date_of_the_last_backup_follows_a_corrected_clock() {
    let mut saves = Saves::default();
    let own = Instance {
        machine: "a".to_owned(),
        ..Instance::default()
    };
    let mut date = |now| saves.corrected_date(healthy().schedule(), &own, now);

    assert_eq!(date(at(20)), None);
    assert_eq!(
        date(Now {
            wall_ms: 930_000,
            ..at(30)
        }),
        Some(910_000)
    );
}

#[test]
fn pause_after_failures_doubles_up_to_five_minutes() {
    let mut saves = Saves::default();
    let mut second = 110;

    for pause in [5, 10, 20, 40, 80, 160, 300, 300] {
        saves.record_failure(at(second));
        second += pause;
        assert_eq!(healthy().verdict(&mut saves, "a", second - 1), Pause);
        assert_eq!(healthy().verdict(&mut saves, "a", second), Save);
    }
}

#[test]
fn with_a_full_store_an_instance_follows_its_own_files() {
    let mut saves = Saves::default();

    for (second, own, expected) in [
        (3, files(&[]), false),
        (4, files(&[]), true),
        (7, files(&[]), false),
        (109, files(&[10]), false),
        (110, files(&[10]), true),
    ] {
        let saves_now = saves.decide_alone(&own, POLICY, at(second));
        assert_eq!(saves_now, expected, "{second}");
    }
}

#[test]
fn incomplete_backup_names_the_machine_that_had_the_database() {
    for (missing, machine) in [
        (None, None),
        (Some("orders"), Some("a")),
        (Some("users"), Some("b")),
    ] {
        let manifest = Manifest {
            missing: Vec::from_iter(missing.map(str::to_owned)),
            ..Manifest::default()
        };
        let problem = incompleteness(&manifest, healthy().schedule(), "b");
        assert_eq!(problem.map(|problem| problem.machine).as_deref(), machine);
    }
}

#[test]
fn link_names_the_last_complete_backup() {
    let incomplete = Files::from([(file_name(20_000, false), 1)]);
    for (own, expected) in [(files(&[5]), 10), (files(&[10, 20]), 20), (incomplete, 10)] {
        assert_eq!(link_target(&own, &name(10)), name(expected));
    }
}

#[test]
fn machine_copies_the_backups_that_it_would_keep() {
    for (offered, own, expected) in [
        (files(&[8, 9, 10]), files(&[]), files(&[9, 10])),
        (files(&[8, 9, 10]), files(&[10]), files(&[9])),
        // The schedule's last backup is always copied.
        (files(&[11, 12, 13]), files(&[]), files(&[10, 12, 13])),
        (
            [("../other".to_owned(), 1)].into(),
            files(&[10]),
            files(&[]),
        ),
    ] {
        let state = changed(|state| state.instance("a").files = offered);
        let policy = Policy {
            interval: Duration::from_secs(1),
            ..POLICY
        };
        let wanted = Copies::default().decide(&state.reports, &own, policy, at(20));
        assert_eq!(wanted, Vec::from_iter(expected.keys().rev()));
    }
}

#[test]
fn third_failed_copy_is_a_problem_and_does_not_block_other_copies() {
    let reports = changed(|state| state.instance("a").files = files(&[9, 10])).reports;
    let mut copies = Copies::default();

    for (second, is_problem) in [(20, false), (25, false), (35, true)] {
        let next = |copies: &mut Copies| copies.decide(&reports, &files(&[]), POLICY, at(second));
        assert_eq!(next(&mut copies), [&name(10), &name(9)]);

        copies.record_failure(&name(10), "failed".to_owned(), at(second));
        assert_eq!(next(&mut copies), [&name(9)]);
        assert_eq!(copies.problem().is_some(), is_problem);
    }

    copies.decide(&reports, &files(&[10]), POLICY, at(40));
    assert_eq!(copies.problem(), None);
}

#[test]
fn own_backup_is_uploaded_at_once_and_a_copy_later() {
    let mut uploads = Uploads::new();
    let is_due = |uploads: &mut Uploads, newest, second| {
        uploads
            .decide(&files(&[newest]), &name(0), POLICY, at(second))
            .is_some()
    };

    assert_eq!(
        uploads.decide(&files(&[0]), "", POLICY, at(0)),
        None,
        "from before a restore"
    );
    assert!(is_due(&mut uploads, 0, 0), "at the start");
    uploads.record_success(&name(0));
    assert!(!is_due(&mut uploads, 0, 50), "the bucket has it");

    assert!(!is_due(&mut uploads, 100, 100), "a new copy");
    assert!(!is_due(&mut uploads, 100, 124));
    assert!(is_due(&mut uploads, 100, 125));

    uploads.record_failure("failed".to_owned(), at(125));
    assert!(!is_due(&mut uploads, 100, 126), "after a failure");
    uploads.record_own_backup(&name(127));
    assert!(is_due(&mut uploads, 127, 127));

    assert!(uploads.problem().is_some());
    uploads.record_success(&name(127));
    assert_eq!(uploads.problem(), None);
}

#[test]
fn lasting_problem_stays_in_the_store_and_is_logged_with_pauses() {
    let found = &["failed".to_owned()][..];
    let stored = problem();
    let working = Copies::default();
    let mut failing = Copies::default();
    failing.record_failure(&name(10), "failed".to_owned(), at(0));
    let mut problems = Problems::default();

    for (second, found, stored, copies, expected) in [
        (0, found, None, &working, Report::LogAndWrite),
        (1, found, Some(&stored), &working, Report::Leave),
        (2, found, None, &working, Report::Write),
        (5, found, Some(&stored), &working, Report::LogAndWrite),
        (6, &[], Some(&stored), &failing, Report::Leave),
        (7, &[], Some(&stored), &working, Report::Delete),
        (8, &[], None, &working, Report::Leave),
    ] {
        let report = problems.decide(found, stored, copies, at(second));
        assert_eq!(report, expected, "{second}");
    }
}

#[test]
fn schedule_without_a_backup_keeps_its_date() {
    let mut saves = Saves::default();
    let own = Instance::default();
    let begun = Schedule {
        since_ms: 900_000,
        ..Schedule::default()
    };

    saves.corrected_date(&Schedule::default(), &own, at(900));
    assert_eq!(saves.corrected_date(&begun, &own, at(901)), None);
}
