//! `etcdctl check`.

use crate::{
    RunningProgram,
    member::{Member, succeed},
    output, stderr, wait_until,
};

#[test]
fn datascale_reports_memory_and_removes_its_keys() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _running = member.start(&[]);
    succeed(&mut member.etcdctl(&["put", "mine", "1"]));

    let flags = ["check", "datascale", "--auto-compact", "--auto-defrag"];
    let report = succeed(&mut member.etcdctl(&flags));
    for line in [
        "Compacted with revision 10003",
        "Defragmented \"127.0.0.1:",
        "PASS: Approximate system memory used : ",
    ] {
        assert!(report.contains(line), "{report}");
    }

    let keys = succeed(&mut member.etcdctl(&["--keys-only", "--prefix", "get", ""]));
    assert_eq!(keys.trim(), "mine");
}

#[test]
fn perf_deletes_only_its_own_keys_even_if_interrupted() {
    let dir = tempfile::tempdir().unwrap();
    let member = Member::new(dir.path(), "a");
    let _running = member.start(&[]);
    succeed(&mut member.etcdctl(&["put", "/etcdctl-check-perf/mine", "1"]));

    for (flag, code, message) in [
        ("--load=s", 3, "has keys"),
        ("--load=huge", 4, "unknown load option huge"),
        ("--prefix=", 128, "would delete all keys"),
    ] {
        let refused = output(&mut member.etcdctl(&["check", "perf", flag]));
        assert_eq!(refused.status.code(), Some(code), "{flag}");
        assert!(stderr(&refused).contains(message), "{}", stderr(&refused));
    }

    let keys = || succeed(&mut member.etcdctl(&["get", "/", "--prefix", "--keys-only"]));
    let mut check = RunningProgram::start(&mut member.etcdctl(&["check", "perf", "--prefix=/p/"]));
    wait_until("the check writes", || keys().contains("/p/"));
    check.signal("INT");
    assert_eq!(check.wait().code(), Some(5));
    assert_eq!(keys().trim(), "/etcdctl-check-perf/mine");
}
