//! Decides which backups are deleted. Nothing else deletes a backup, and this module reads no clock.
//!
//! | place | when | complete backups that stay | rule |
//! |---|---|---|---|
//! | a machine | in each round of the schedule | those of `--backup-keep`, and the schedule's last | [`expired`] |
//! | a machine | the next scheduled backup, or its copy, would not leave `--backup-reserve` free | the newest two | [`expendable`] |
//! | the bucket | after an upload, once the bucket lists the new backup | those of `--backup-bucket-keep` (all, if that is 0) | [`retained`] |
//!
//! A policy keeps the newest `keep` backups, and the first backup of each of the last `keep` intervals.
//! Usually, these are the same. But a burst of backups falls into one interval, and so displaces no history.
//!
//! An incomplete backup lacks a database. It never displaces a complete one: the newest three stay
//! until a later complete backup exists.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use catena_util::millis;

use crate::names::{is_complete, time_ms};

const INCOMPLETE_KEPT: usize = 3;

/// The newest backups that are kept even if the disk is too full for the next one.
const KEPT_MIN: usize = 2;

/// With wrong clocks, the history can have this many times `keep` backups.
const HISTORY_FACTOR_MAX: usize = 3;

/// The size of each backup, by its name.
pub(crate) type Files = BTreeMap<String, u64>;

/// `--backup-interval`, and how many complete backups stay.
#[derive(Clone, Copy)]
pub(crate) struct Policy {
    pub(crate) interval: Duration,
    pub(crate) keep: usize,
}

pub(crate) fn newest(files: &Files) -> Option<&String> {
    files.keys().next_back()
}

/// The names that the policy keeps.
pub(crate) fn retained<'a>(
    names: impl IntoIterator<Item = &'a String>,
    policy: Policy,
) -> BTreeSet<&'a String> {
    let (complete, mut incomplete): (BTreeSet<_>, BTreeSet<_>) =
        names.into_iter().partition(|name| is_complete(name));
    if let Some(newest_complete) = complete.last() {
        incomplete.retain(|name| name > newest_complete);
    }

    let mut kept = history(&complete, policy);
    kept.extend(complete.into_iter().rev().take(policy.keep));
    kept.extend(incomplete.into_iter().rev().take(INCOMPLETE_KEPT));
    kept
}

/// The first backup of each of the last intervals. If an older backup has a later time than a newer
/// one, a clock was wrong. That interval then stays without being counted.
fn history<'a>(names: &BTreeSet<&'a String>, policy: Policy) -> BTreeSet<&'a String> {
    let mut seen = BTreeSet::new();
    let mut firsts = Vec::new();
    for &name in names {
        let interval = time_ms(name) / millis(policy.interval).max(1);
        if seen.insert(interval) {
            firsts.push((interval, name));
        }
    }

    let mut kept = BTreeSet::new();
    let mut counted = 0;
    let mut earliest = i64::MAX;
    for (interval, name) in firsts.into_iter().rev() {
        if counted == policy.keep || kept.len() / HISTORY_FACTOR_MAX == policy.keep {
            break;
        }
        kept.insert(name);
        if interval < earliest {
            earliest = interval;
            counted += 1;
        }
    }
    kept
}

/// The backups that a machine deletes, the oldest first. `last` stays, because 0.5.0 can have given it
/// an early name.
pub(crate) fn expired<'a>(files: &'a Files, policy: Policy, last: &str) -> Vec<&'a String> {
    let kept = retained(files.keys(), policy);
    files
        .keys()
        .filter(|name| !kept.contains(name) && *name != last)
        .collect()
}

/// The backups that a full disk may lose, the oldest first, until `lacking_bytes` are free.
/// `None` if all of them together are too small, so that nothing is deleted in vain.
pub(crate) fn expendable(files: &Files, lacking_bytes: u64) -> Option<Vec<&String>> {
    let mut old = Vec::from_iter(files.keys().filter(|name| is_complete(name)));
    old.truncate(old.len().saturating_sub(KEPT_MIN));

    let bytes: u64 = old.iter().map(|&name| files[name]).sum();
    (bytes >= lacking_bytes).then_some(old)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::next_name;

    const MINUTE_MS: i64 = 60_000;

    /// Backups of 10 bytes, saved in this order at minutes such as `1 2 3i`. An `i` marks an incomplete one.
    fn files(minutes: &str) -> Files {
        let mut files = Files::new();
        for word in minutes.split_whitespace() {
            let minute: i64 = word.trim_end_matches('i').parse().unwrap();
            files.insert(
                next_name(files.keys(), minute * MINUTE_MS, !word.ends_with('i')),
                10,
            );
        }
        files
    }

    #[test]
    fn two_intervals_of_ten_minutes_stay() {
        let policy = Policy {
            interval: Duration::from_secs(600),
            keep: 2,
        };

        for (case, present, deleted) in [
            ("nothing is old", "10 20", &[][..]),
            ("usual", "10 20 30 40", &[10, 20]),
            ("incomplete", "10 20 30i 40i 50i 60i", &[30]),
            ("complete again", "10 20i 30 40i", &[20]),
            ("burst", "10 20 21 22 23 24", &[21, 22]),
            ("a clock was ahead", "10 20 900 30", &[10]),
            ("its backup gets old", "900 30 40", &[900]),
            ("a clock is behind", "500 510 10", &[]),
        ] {
            let files = files(present);
            let minutes = expired(&files, policy, "")
                .into_iter()
                .map(|name| time_ms(name) / MINUTE_MS);
            assert_eq!(Vec::from_iter(minutes), deleted, "{case}");
        }
    }

    #[test]
    fn full_disk_loses_backups_only_if_that_helps() {
        for (present, lacking_bytes, expected) in [
            ("1 2", 0, Some(0)),
            ("1 2", 1, None),
            ("1 2 3i", 1, None),
            ("1 2 3 4", 20, Some(2)),
            ("1 2 3 4", 21, None),
        ] {
            let count = expendable(&files(present), lacking_bytes).map(|old| old.len());
            assert_eq!(count, expected, "{present}");
        }
    }
}
