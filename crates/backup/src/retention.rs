//! Decides which backups are deleted. Nothing else deletes a backup, and age alone never does.
//!
//! | place | when | complete backups that stay | rule |
//! |---|---|---|---|
//! | a machine | in each round of the schedule | the newest `--backup-keep`, and the schedule's last | [`expired`] |
//! | a machine | the next scheduled backup, or its copy, would not leave `--backup-reserve` free | the newest two | [`expendable`] |
//! | the bucket | after an upload, once the bucket lists the new backup | the newest `--backup-bucket-keep` of this cluster (all, if that is 0), and the uploaded one | [`retained`] |
//!
//! An incomplete backup lacks a database. It never displaces a complete one: the newest three stay
//! until a later complete backup exists.

use std::collections::{BTreeMap, BTreeSet};

use crate::names::{file_name, is_complete};

const INCOMPLETE_KEPT: usize = 3;

/// The newest backups that are kept even if the disk is too full for the next one.
const KEPT_MIN: usize = 2;

/// How far the clocks of the machines may differ.
const CLOCK_SKEW_MS: i64 = 600_000;

/// The size of each backup, by its name.
pub(crate) type Files = BTreeMap<String, u64>;

/// Names that sort after this one are from the future.
fn latest_plausible_name(now_ms: i64) -> String {
    file_name(now_ms + CLOCK_SKEW_MS, true)
}

/// The newest backup that is not from the future.
pub(crate) fn newest(files: &Files, now_ms: i64) -> Option<&String> {
    let (name, _) = files.range(..=latest_plausible_name(now_ms)).next_back()?;
    Some(name)
}

/// The names that a retention of `keep` complete backups keeps. Names from the future have a
/// retention of their own, because it is not known whose clock is wrong.
pub(crate) fn retained<'a>(
    names: impl IntoIterator<Item = &'a String>,
    keep: usize,
    now_ms: i64,
) -> BTreeSet<&'a String> {
    let split = |names: Vec<&'a String>| -> (BTreeSet<_>, BTreeSet<_>) {
        names.into_iter().partition(|name| is_complete(name))
    };
    let limit = latest_plausible_name(now_ms);
    let (past, future) = names.into_iter().partition(|name| **name <= limit);
    let mut kept = BTreeSet::new();

    let (complete, mut incomplete) = split(past);
    if let Some(newest_complete) = complete.last() {
        incomplete.retain(|name| name > newest_complete);
    }
    kept.extend(complete.into_iter().rev().take(keep));
    kept.extend(incomplete.into_iter().rev().take(INCOMPLETE_KEPT));

    let (complete, incomplete) = split(future);
    kept.extend(complete.into_iter().rev().take(keep));
    kept.extend(incomplete.into_iter().rev().take(INCOMPLETE_KEPT));

    kept
}

/// The backups that a machine deletes, the oldest first. `last` stays even if a wrong clock has
/// given others later names.
pub(crate) fn expired<'a>(
    files: &'a Files,
    keep: usize,
    last: &str,
    now_ms: i64,
) -> Vec<&'a String> {
    let kept = retained(files.keys(), keep, now_ms);
    files
        .keys()
        .filter(|name| !kept.contains(name) && *name != last)
        .collect()
}

/// The backups that a full disk may lose, the oldest first, until `lacking_bytes` are free.
/// `None` if all of them together are too small, so that nothing is deleted in vain.
pub(crate) fn expendable(files: &Files, lacking_bytes: u64, now_ms: i64) -> Option<Vec<&String>> {
    let old = expired(files, KEPT_MIN, "", now_ms);
    let bytes: u64 = old.iter().map(|&name| files[name]).sum();
    (bytes >= lacking_bytes).then_some(old)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::*;

    const DAY_MS: i64 = 86_400_000;
    const NOW_MS: i64 = 20 * DAY_MS;

    /// Backups of 10 bytes, from days such as `1 2 3i`. An `i` marks an incomplete backup.
    fn files(days: &str) -> Files {
        let file = |word: &str| {
            let day: i64 = word.trim_end_matches('i').parse().unwrap();
            (file_name(day * DAY_MS, !word.ends_with('i')), 10)
        };
        days.split_whitespace().map(file).collect()
    }

    #[test]
    fn retention_of_two_deletes_the_oldest_of_each_kind() {
        for (present, last_day, deleted) in [
            ("1 2", 2, ""),
            ("1 2 3 4", 4, "1 2"),
            ("1 2 3 4", 1, "2"),
            ("1 2 3i 4i 5i 6i", 2, "3i"),
            ("1 2i 3 4i", 3, "2i"),
            // Backups from the future do not replace present ones.
            ("1 2 3 30 31 32", 3, "1 30"),
            ("1i 30", 30, ""),
        ] {
            let last = file_name(last_day * DAY_MS, true);
            assert_eq!(
                expired(&files(present), 2, &last, NOW_MS),
                Vec::from_iter(files(deleted).keys()),
                "{present}"
            );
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
            let count = expendable(&files(present), lacking_bytes, NOW_MS).map(|old| old.len());
            assert_eq!(count, expected, "{present}");
        }
    }

    #[test]
    fn newest_backup_is_not_from_the_future() {
        assert_eq!(newest(&files("1 2i 30"), NOW_MS), files("2i").keys().next());
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn newest_complete_backups_stay_whatever_the_clock_says(
            backups in vec((0..40_i64, any::<bool>()), 0..20),
            keep in 1..5_usize,
            now_ms in 0..50 * DAY_MS,
        ) {
            let file = |(day, is_complete)| (file_name(day * DAY_MS, is_complete), 1);
            let files = Files::from_iter(backups.into_iter().map(file));
            let complete = || files.keys().rev().filter(|name| is_complete(name));

            let deleted = expired(&files, keep, "", now_ms);
            prop_assert!(complete().take(keep).all(|name| !deleted.contains(&name)));

            let deleted = expendable(&files, 0, now_ms).unwrap();
            prop_assert!(complete().take(2).all(|name| !deleted.contains(&name)));
        }
    }
}
