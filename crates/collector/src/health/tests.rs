//! The checks of the store, and the summary.

use std::time::Duration;

use super::{Answer, Check, Contact, MemberState, Quorum, State, StoreState, summary};

/// The gauges of a follower with the id `a`, and further lines.
fn member(name: &str, more: &str) -> MemberState {
    let text = format!(
        "# TYPE all gauge\n{more}\netcd_server_id{{server_id=\"a\"}} 1\netcd_server_has_leader 1\n\
         etcd_mvcc_db_total_size_in_bytes 10\netcd_server_quota_backend_bytes 100\n\
         catena_server_disk_free_bytes 50\ncatena_server_disk_size_bytes 100\n"
    );
    MemberState {
        name: Some(name.to_owned()),
        address: format!("http://{name}"),
        is_learner: false,
        contact: Contact::Answers(Answer::from_metrics(&text)),
    }
}

fn checks(quorum: Quorum, members: Vec<MemberState>) -> Vec<Check> {
    let state = StoreState {
        quorum,
        members,
        ..StoreState::default()
    };
    state.checks(1_000_000)
}

fn problems(checks: &[Check]) -> Vec<String> {
    let problems = checks.iter().filter(|it| it.state != State::Ok);
    let line = |it: &Check| format!("{:?} {} {}", it.state, it.name, it.subject);
    problems.map(line).collect()
}

/// F6
#[test]
fn slow_store_is_a_warning() {
    let state = StoreState {
        quorum: Quorum::Confirmed,
        read_time: Duration::from_millis(2500),
        members: vec![member("m1", "")],
        ..StoreState::default()
    };
    let all = state.checks(1_000_000);
    assert_eq!(problems(&all), ["Warning quorum store"]);
    assert!(all[0].detail.starts_with("the store is slow"));
}

#[test]
fn each_fault_of_a_member_is_found_and_has_advice() {
    let alarm = |kind: &str, id: &str| {
        format!("etcd_debugging_server_alarms{{alarm_type=\"{kind}\",server_id=\"{id}\"}} 1")
    };
    #[rustfmt::skip]
    let cases = [
        ("", ""),
        ("etcd_server_has_leader 0", "Failure member m2"),
        ("catena_server_audit_log_failing 1", "Failure member m2 audit log"),
        ("catena_server_defrag_failing 1", "Failure member m2 database"),
        ("catena_server_disk_slow 1", "Failure member m2"),
        ("catena_server_sync_age_seconds 2", ""),
        ("catena_server_lag_entries 3", ""),
        ("catena_server_lag_entries 9000", "Warning member m2"),
        ("catena_server_lag_entries 3\ncatena_server_stalled_seconds 30", "Failure member m2"),
        ("catena_server_restore_conflict 1", "Failure member m2"),
        ("catena_server_leader_unreachable 1", "Failure member m2"),
        ("catena_server_hashes_differ 1", "Failure member m2 keys"),
        ("catena_server_rollback_pending 1", "Failure member m2"),
        ("catena_server_rollback_age_seconds -1", ""),
        ("catena_server_rollback_age_seconds 0", "Warning member m2 disk"),
        ("catena_server_rollback_age_seconds 90000", ""),
        (&alarm("CORRUPT", "a"), "Failure member m2"),
        (&alarm("CORRUPT", "b"), ""),
        (&alarm("NOSPACE", "b"), "Failure quota store"),
        ("etcd_mvcc_db_total_size_in_bytes 80", "Warning quota store"),
        ("catena_server_disk_free_bytes 5", "Warning disk m2"),
        ("catena_server_disk_free_bytes 1", "Failure disk m2"),
        ("catena_server_certificate_expiry_timestamp_seconds 9999999", ""),
        ("catena_server_certificate_expiry_timestamp_seconds 2000", "Warning certificate m2"),
        ("catena_server_certificate_expiry_timestamp_seconds 999", "Failure certificate m2"),
    ];

    for (line, expected) in cases {
        let all = checks(
            Quorum::Confirmed,
            vec![member("m1", ""), member("m2", line)],
        );
        assert_eq!(problems(&all).concat(), expected, "{line}");
        assert!(
            all.iter()
                .all(|it| it.advice.is_empty() == (it.state == State::Ok))
        );
    }
}

/// A8.
#[test]
fn quorum_is_ok_exactly_while_writes_can_commit() {
    use {
        Quorum::{Confirmed, Lost},
        State::{Failure, Ok, Warning},
    };

    let leads = Some("etcd_server_is_leader 1");
    let follows = Some("");
    let stalls = Some("etcd_server_is_leader 1\ncatena_server_stalled_seconds 9");
    let hangs = Some("catena_server_sync_age_seconds 30");
    let alone = Some("etcd_server_has_leader 0");
    let cases = [
        (
            Confirmed,
            [leads, follows, follows],
            Ok,
            "one healthy member",
        ),
        (Confirmed, [leads, follows, hangs], Ok, "no healthy member"),
        (Confirmed, [leads, follows, None], Ok, "no healthy member"),
        (Confirmed, [leads, stalls, follows], Ok, "serves"),
        (Confirmed, [stalls, hangs, None], Failure, "do not commit"),
        (Confirmed, [leads, hangs, hangs], Failure, "do not commit"),
        (Lost, [alone, leads, follows], Warning, "is cut off from"),
        (Lost, [alone, None, follows], Warning, "is cut off from"),
        (Lost, [alone, None, None], Failure, "is cut off, or"),
        (Lost, [leads, follows, None], Failure, "too slow"),
        (Lost, [alone, alone, None], Failure, "no quorum"),
        (Lost, [alone, hangs, None], Failure, "no quorum"),
    ];
    for (quorum, gauges, state, text) in cases {
        let members = gauges.map(|gauges| match gauges {
            Some(gauges) => member("m", gauges),
            None => MemberState {
                contact: Contact::Fails("no answer".to_owned()),
                ..member("m", "")
            },
        });
        let check = &checks(quorum, members.into())[0];
        assert!(
            check.state == state && check.detail.contains(text),
            "{gauges:?}: {check:?}"
        );
        assert!(!check.advice.contains("restore") && !check.advice.contains("force"));
    }
}

#[test]
fn lost_quorum_names_the_silent_members_and_differs_from_a_refused_login() {
    let dead = MemberState {
        contact: Contact::Fails("no answer".to_owned()),
        ..member("m2", "")
    };
    let all = checks(
        Quorum::Lost,
        vec![member("m1", "etcd_server_has_leader 0"), dead],
    );

    let expected = [
        "Failure quorum store",
        "Warning member m1",
        "Failure member m2",
    ];
    assert_eq!(problems(&all), expected);
    assert_eq!(all[0].detail, "no quorum; 1 of 2 members answer (not m2)");

    let all = checks(
        Quorum::Refused("no user".to_owned()),
        vec![member("m1", "")],
    );
    assert_eq!(problems(&all), ["Unknown quorum store"]);
}

#[test]
fn summary_keeps_all_problems_and_the_fullest_of_the_rest() {
    let disks = [
        ("a", 10.0),
        ("b", 99.0),
        ("c", 60.0),
        ("d", 95.0),
        ("e", 20.0),
    ];
    let shown = summary(&disks.map(|(name, used)| Check::disk((name, ""), (used, 100.0))));
    assert_eq!(
        Vec::from_iter(shown.iter().map(|it| &*it.subject)),
        ["b", "d", "c"]
    );
    assert!(shown[2].detail.ends_with("(2 more are ok)"), "{shown:?}");
}
