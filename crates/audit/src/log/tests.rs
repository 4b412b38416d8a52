use std::{
    fs,
    io::{self, Write},
    os::unix::fs::symlink,
    path::Path,
};

use catena_telemetry::metrics::prometheus::IntCounter;

use super::*;
use crate::{Outcome, Query, Record, now};

const BYTES_MAX: u64 = 1 << 20;

fn options(dir: &Path) -> LogOptions {
    LogOptions {
        dir: dir.to_owned(),
        bytes_max: BYTES_MAX,
        member: "m".to_owned(),
        lost_records: IntCounter::new("lost", "lost").unwrap(),
    }
}

fn start(dir: &Path, was_on: Option<bool>) -> Log {
    let log = Log::open(options(dir)).unwrap();
    log.start(7, was_on).unwrap();
    log
}

fn append(log: &Log, target: &str, result: Outcome) {
    log.append(&Record {
        time: now().into(),
        target: target.into(),
        detail: "x".repeat(500).into(),
        result,
        ..Record::default()
    });
}

/// The targets of the three newest changes, and the gaps.
fn search(log: &Log, since: &str) -> (String, String) {
    let found = log.search(&Query {
        result: "ok".to_owned(),
        since: since.to_owned(),
        limit: 3,
        ..Query::default()
    });
    let targets = Vec::from_iter(found.records.iter().map(|record| &*record.target));
    let gaps = found.gaps.iter().map(ToString::to_string).collect();
    (targets.join(" "), gaps)
}

#[test]
fn the_size_is_bounded_and_refusals_push_out_no_change() {
    let dir = tempfile::tempdir().unwrap();
    let log = start(dir.path(), None);
    for result in [Outcome::Ok, Outcome::Refused] {
        (0..2000).for_each(|number| append(&log, &number.to_string(), result));
    }
    let (targets, gaps) = search(&log, "");
    assert_eq!(targets, "1997 1998 1999");
    assert!(gaps.contains("its changes before 2"), "{gaps}");
    assert_eq!(search(&log, &now()).1, "");
    let files = fs::read_dir(dir.path()).unwrap();
    let bytes = files.map(|file| file.unwrap().metadata().unwrap().len());
    assert!((BYTES_MAX / 2..=BYTES_MAX).contains(&bytes.sum()));
}

#[test]
fn only_a_clean_restart_leaves_no_gap() {
    for (is_clean, was_on, expected) in [
        (true, true, None),
        (false, true, Some("stopped abruptly")),
        (true, false, Some("the log was off")),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let log = start(dir.path(), None);
        append(&log, "a", Outcome::Ok);
        if is_clean {
            log.stop().unwrap();
        }
        drop(log);
        let path = dir.path().join("changes-000001.jsonl");
        let mut file = fs::File::options().append(true).open(path).unwrap();
        file.write_all(b"{\"half a \xc3").unwrap();

        let log = start(dir.path(), Some(was_on));
        append(&log, "b", Outcome::Ok);
        let (targets, gaps) = search(&log, "");
        assert_eq!(targets, "a b");
        assert!(
            expected.map_or(gaps.is_empty(), |text| gaps.contains(text)),
            "{gaps}"
        );
    }
}

#[test]
fn another_program_can_move_truncate_or_delete_a_file() {
    let changes: [fn(&Path) -> io::Result<()>; 3] = [
        |path| fs::rename(path, path.with_extension("1")).and_then(|()| fs::write(path, "")),
        |path| fs::write(path, ""),
        |path| fs::remove_file(path),
    ];

    for change in changes {
        let dir = tempfile::tempdir().unwrap();
        let log = start(dir.path(), None);
        append(&log, "a", Outcome::Ok);
        log.flush();
        change(&dir.path().join("changes-000001.jsonl")).unwrap();
        append(&log, "b", Outcome::Ok);
        let (targets, gaps) = search(&log, "");
        assert_eq!(targets, "b");
        assert!(gaps.contains("were deleted"), "{gaps}");
    }
}

#[test]
fn lost_files_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (_, gaps) = search(&start(dir.path(), Some(true)), "");
    assert!(gaps.contains("their files are gone"), "{gaps}");
}

#[test]
fn failed_writes_are_counted_and_reported_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    let lost = options.lost_records.clone();
    let log = Log::open(options).unwrap();
    log.start(7, None).unwrap();

    let path = dir.path().join("changes-000001.jsonl");
    symlink("no/such/file", &path).unwrap();
    append(&log, "a", Outcome::Ok);
    log.flush();

    // The log's own thread can be the one that has tried to write.
    while !log.is_failing() {
        std::thread::yield_now();
    }
    assert_eq!(lost.get(), 1);

    fs::remove_file(path).unwrap();
    append(&log, "b", Outcome::Ok);
    log.stop().unwrap();

    let (targets, gaps) = search(&start(dir.path(), Some(true)), "");
    assert_eq!(targets, "b");
    assert!(gaps.contains("could not be written"), "{gaps}");
}

#[test]
fn two_members_cannot_share_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let _first = start(dir.path(), None);
    assert!(Log::open(options(dir.path())).is_err());
}

#[test]
fn the_first_record_of_a_burst_is_written_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let log = start(dir.path(), None);
    append(&log, "first", Outcome::Ok);
    log.flush_unless_recent();
    let written = fs::read_to_string(dir.path().join("changes-000001.jsonl")).unwrap();
    assert!(written.contains("first"), "{written}");
}
