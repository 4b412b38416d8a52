//! The backups of a rotated log file. They have the names that etcd gives them: `etcd.log` becomes
//! `etcd-2026-01-02T15-04-05.000.log`, and `.gz` is added when the backup is compressed.

use std::{
    collections::BTreeSet,
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt, fchown},
    path::{Path, PathBuf},
};

use chrono::{Local, NaiveDateTime, TimeDelta, Utc};
use flate2::{Compression, write::GzEncoder};

use super::rotation::Rotation;

const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";
const COMPRESSED: &str = ".gz";

/// The path for a new backup.
pub(super) fn unused_path(rotation: &Rotation) -> PathBuf {
    let mut time = now(rotation);
    while paths(rotation, time).iter().any(|path| path.exists()) {
        time += TimeDelta::milliseconds(1);
    }
    let [plain, _compressed] = paths(rotation, time);
    plain
}

/// Deletes the backups that are too many or too old, and compresses the others if that is enabled.
pub(super) fn clean_up(rotation: &Rotation) -> io::Result<()> {
    let now = now(rotation);
    for (newer, time) in (0..).zip(backup_times(rotation)?.into_iter().rev()) {
        let [plain, compressed] = paths(rotation, time);
        let days = u64::try_from((now - time).num_days()).unwrap_or(0);
        let reaches = |value: u64, limit: u64| limit > 0 && value >= limit;
        if reaches(newer, rotation.backups_max) || reaches(days, rotation.days_max) {
            let mut existing = [plain, compressed].into_iter().filter(|path| path.exists());
            existing.try_for_each(fs::remove_file)?;
        } else if rotation.compresses && plain.exists() {
            compress(&plain, &compressed)?;
        }
    }
    Ok(())
}

/// If the process ends in between, the plain file remains, and the next run starts again.
fn compress(plain: &Path, compressed: &Path) -> io::Result<()> {
    let (mut source, target) = (File::open(plain)?, File::create(compressed)?);
    copy_access(&source.metadata()?, &target)?;
    let mut encoder = GzEncoder::new(target, Compression::default());
    io::copy(&mut source, &mut encoder)?;
    encoder.finish()?.sync_all()?;
    fs::remove_file(plain)
}

/// Gives a new file the permissions of an old one and, if this process may, its owner and group.
pub(super) fn copy_access(old: &Metadata, new: &File) -> io::Result<()> {
    let _not_permitted = fchown(new, Some(old.uid()), Some(old.gid()));
    new.set_permissions(old.permissions())
}

fn backup_times(rotation: &Rotation) -> io::Result<BTreeSet<NaiveDateTime>> {
    let (prefix, suffix) = name_parts(&rotation.path);
    let time = |name: &str| {
        let name = name.strip_prefix(&prefix)?;
        let (time, rest) = NaiveDateTime::parse_and_remainder(name, TIME_FORMAT).ok()?;
        matches!(rest.strip_prefix(&suffix)?, "" | COMPRESSED).then_some(time)
    };
    let mut times = BTreeSet::new();
    for entry in fs::read_dir(rotation.path.with_file_name("."))? {
        times.extend(time(&entry?.file_name().to_string_lossy()));
    }
    Ok(times)
}

/// The paths of a backup before and after it is compressed.
fn paths(rotation: &Rotation, time: NaiveDateTime) -> [PathBuf; 2] {
    let (prefix, suffix) = name_parts(&rotation.path);
    let name = format!("{prefix}{}{suffix}", time.format(TIME_FORMAT));
    ["", COMPRESSED].map(|end| rotation.path.with_file_name(format!("{name}{end}")))
}

/// The texts before and after the time in the name of a backup.
fn name_parts(path: &Path) -> (String, String) {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let (stem, extension) = name.split_at(name.rfind('.').unwrap_or(name.len()));
    (format!("{stem}-"), extension.to_owned())
}

fn now(rotation: &Rotation) -> NaiveDateTime {
    match rotation.uses_local_time {
        true => Local::now().naive_local(),
        false => Utc::now().naive_utc(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHERS: [&str; 3] = ["a-2001-01-01T00-00-00.000.txt", "a-b.log", "a.log"];
    const OLD: &str = "a-2001-01-01T00-00-00.000.log.gz";
    const RECENT: &str = "a-2991-01-01T00-00-00.000.log";
    const NEWEST: &str = "a-2992-01-01T00-00-00.000.log";

    /// Runs `clean_up` on three backups, and returns their directory.
    fn cleaned(rotation: Rotation) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for name in [OLD, RECENT, NEWEST].into_iter().chain(OTHERS) {
            fs::write(dir.path().join(name), name).unwrap();
        }
        // An interrupted compression has left this file.
        fs::write(dir.path().join(format!("{NEWEST}.gz")), "").unwrap();
        let path = dir.path().join("a.log");
        clean_up(&Rotation { path, ..rotation }).unwrap();
        assert!(OTHERS.iter().all(|name| dir.path().join(name).exists()));
        dir
    }

    #[test]
    fn backups_are_limited_by_number_and_age() {
        for (backups_max, days_max, expected) in [
            (0, 0, [true, true, true]),
            (1, 0, [false, false, true]),
            (3, 7, [false, true, true]),
            (0, u64::MAX, [true, true, true]),
        ] {
            let dir = cleaned(Rotation {
                backups_max,
                days_max,
                ..Rotation::default()
            });
            let kept = [OLD, RECENT, NEWEST].map(|name| dir.path().join(name).exists());
            assert_eq!(kept, expected, "{backups_max} backups, {days_max} days");
        }
    }

    #[test]
    fn backups_are_compressed() {
        let dir = cleaned(Rotation {
            compresses: true,
            ..Rotation::default()
        });
        for name in [RECENT, NEWEST] {
            assert!(!dir.path().join(name).exists());
            let file = File::open(dir.path().join(format!("{name}.gz"))).unwrap();
            let text = io::read_to_string(flate2::read::GzDecoder::new(file));
            assert_eq!(text.unwrap(), name);
        }
    }
}
