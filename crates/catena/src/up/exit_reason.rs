//! Finds out why a process ended, from its exit status and the end of its log.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::Path,
    process::ExitStatus,
};

use serde_json::Value;

use crate::server::REJOIN_ADVICE;

/// Bytes read from the end of the log. The last error is close to the end.
const TAIL_BYTES_MAX: u64 = 64 << 10;

/// Log levels of errors.
const ERROR_LEVELS: [&str; 4] = ["error", "dpanic", "panic", "fatal"];

/// Fields with the cause of an error; the first one present is used.
const CAUSE_FIELDS: [&str; 2] = ["error", "reason"];

/// Beginning of a line with an error in plain text.
const PLAIN_ERROR: &str = "catena: ";

/// Field with the advice on what to do.
const ADVICE_FIELD: &str = "next";

/// Parts of errors after which a restart fails in the same way until the user acts. They are
/// recognised by their text, because the exit code is 1 for all failures, as in etcd.
const PERMANENT_ERRORS: [&str; 4] = [
    "removed from the cluster",
    "refused by the cluster",
    "member has lost its data",
    "no member of the running cluster has the peer URLs",
];

/// Message of a process that did not start.
const START_FAILURE: &str = "failed to start: ";

/// Why a process ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ExitReason {
    /// The member must be added to the cluster again, for this reason: it was removed, it is
    /// rejected, or its data is damaged. The text does not say how to add the member.
    Removed(String),
    /// The last error in the log, without the advice to start the member with other flags.
    Error(String),
    /// The log has no error, or cannot be read.
    Unknown,
}

/// Reads the reason from `log`, whose first `from` bytes were written by earlier runs.
pub(super) fn read(log: &Path, from: u64, status: ExitStatus) -> ExitReason {
    if status.success() {
        // A member that exits with success without being asked to was removed from its cluster.
        return ExitReason::Removed("it was removed from the cluster".to_owned());
    }

    let Some(error) = tail(log, from).ok().and_then(|tail| last_error(&tail)) else {
        return ExitReason::Unknown;
    };

    let (error, has_advice) = match error.split_once(REJOIN_ADVICE) {
        Some((error, _advice)) => (error.trim_end_matches(": "), true),
        None => (&error[..], false),
    };
    // A member that found damaged data while it was running may be able to start again.
    let cannot_start = has_advice && error.starts_with(START_FAILURE);
    match cannot_start || PERMANENT_ERRORS.iter().any(|text| error.contains(text)) {
        true => ExitReason::Removed(error.to_owned()),
        false => ExitReason::Error(error.to_owned()),
    }
}

fn tail(log: &Path, from: u64) -> io::Result<String> {
    let mut log = File::open(log)?;
    let length = log.metadata()?.len();
    log.seek(SeekFrom::Start(
        from.max(length.saturating_sub(TAIL_BYTES_MAX)),
    ))?;
    let mut bytes = Vec::new();
    log.take(TAIL_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The last error in the log: its message, the cause and the advice, as far as present. A process
/// prints an error in its settings as plain text, because logging starts later. Other lines that
/// are not valid JSON are skipped, such as a first line that was cut.
fn last_error(tail: &str) -> Option<String> {
    tail.lines().rev().find_map(|line| {
        if let Some(error) = line.strip_prefix(PLAIN_ERROR) {
            return Some(error.to_owned());
        }

        let line: Value = serde_json::from_str(line).ok()?;
        let text = |name: &str| line.get(name).and_then(Value::as_str);
        if !ERROR_LEVELS.contains(&text("level")?) {
            return None;
        }

        let message = text("msg")?;
        let reason = CAUSE_FIELDS.into_iter().find_map(text);
        let parts = [Some(message), reason, text(ADVICE_FIELD)];
        let parts: Vec<&str> = parts.into_iter().flatten().collect();
        Some(parts.join(": "))
    })
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::process::ExitStatusExt};

    use super::*;

    const OLD: &str = r#"{"level":"error","msg":"old","error":"of an earlier run"}"#;
    const FULL: &str = r#"{"level":"error","ts":"1","caller":"a:1","msg":"the member cannot go on","error":"log failed: disk full"}"#;
    const INFO: &str = r#"{"level":"info","ts":"2","caller":"a:2","msg":"closing"}"#;
    const WIPED: &str = r#"{"level":"error","msg":"failed to start","error":"member has lost its data","next":"the other members still have the data: run …"}"#;
    /// The same from `catena run`.
    const WIPED_WITH_SERVICES: &str = r#"{"level":"error","msg":"failed to start","error":"member has lost its data: the other members still have the data: run …"}"#;

    const DAMAGED: &str = r#"{"level":"error","msg":"failed to start","error":"log is damaged","next":"the other members still have the data: run …"}"#;
    const DAMAGED_LATER: &str = r#"{"level":"error","msg":"the member stopped after an error","error":"log is damaged","next":"the other members still have the data: run …"}"#;

    fn read_reason(lines: &[&str], exit_code: i32) -> ExitReason {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let before = format!("{OLD}\n");
        fs::write(&path, format!("{before}{}", lines.join("\n"))).unwrap();
        read(
            &path,
            before.len() as u64,
            ExitStatus::from_raw(exit_code << 8),
        )
    }

    #[test]
    fn last_error_of_this_run_is_found() {
        let full = "the member cannot go on: log failed: disk full".to_owned();
        assert_eq!(
            read_reason(&[FULL, INFO, "thread panicked"], 1),
            ExitReason::Error(full)
        );
        let plain = read_reason(&[FULL, "catena: no such key"], 1);
        assert_eq!(plain, ExitReason::Error("no such key".to_owned()));
        assert_eq!(read_reason(&[INFO], 1), ExitReason::Unknown);
        assert_eq!(read_reason(&[], 1), ExitReason::Unknown);
    }

    #[test]
    fn removed_or_rejected_member_is_recognised() {
        for line in [WIPED, WIPED_WITH_SERVICES] {
            let wiped = "failed to start: member has lost its data".to_owned();
            assert_eq!(read_reason(&[line, INFO], 1), ExitReason::Removed(wiped));
        }
        let removed = "it was removed from the cluster".to_owned();
        assert_eq!(read_reason(&[INFO], 0), ExitReason::Removed(removed));
    }

    /// The advice in the log is for members that users start themselves.
    #[test]
    fn damaged_member_is_replaced_if_it_cannot_start() {
        let damaged = "failed to start: log is damaged".to_owned();
        assert_eq!(read_reason(&[DAMAGED], 1), ExitReason::Removed(damaged));
        let later = "the member stopped after an error: log is damaged".to_owned();
        assert_eq!(read_reason(&[DAMAGED_LATER], 1), ExitReason::Error(later));
    }

    #[test]
    fn only_the_end_of_a_long_log_is_read() {
        let long = vec![INFO; 2000];
        assert_eq!(
            read_reason(&[&[FULL], &long[..]].concat(), 1),
            ExitReason::Unknown
        );
        assert!(matches!(
            read_reason(&[&long[..], &[FULL]].concat(), 1),
            ExitReason::Error(_)
        ));
    }

    #[test]
    fn unreadable_log_gives_no_reason() {
        let path = Path::new("/nonexistent/log");
        assert_eq!(
            read(path, 0, ExitStatus::from_raw(256)),
            ExitReason::Unknown
        );
    }
}
