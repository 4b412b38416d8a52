//! Ties a log directory to its data directory.
//!
//! The log may be on another disk (`--wal-dir`). Then one of the two directories can be absent, or
//! belong to another member. A member that started with an empty or foreign log would have
//! forgotten its votes, so two small files connect the directories:
//!
//! - `owner` in the log directory names the member and the incarnation of its data directory. The
//!   default log directory has this file too, so that the log can be moved.
//! - `member/wal-dir` in the data directory has the path of a log directory other than the default.

use std::path::{Path, PathBuf};

use catena_runtime::Disk;

use super::{
    DataDirPaths,
    checks::has_log,
    identity::{Identity, sync_parents},
    small_file::{io, read_small, replace},
};
use crate::{Remedy, StartError};

/// The name of the file that names the owner of a log directory.
pub const OWNER: &str = "owner";

fn owner_of(identity: &Identity) -> String {
    let member = any_incarnation_of(identity.cluster_id, identity.member_id);
    format!("{member}{:x}", identity.incarnation)
}

/// The beginning of the file [`OWNER`].
fn any_incarnation_of(cluster_id: u64, member_id: u64) -> String {
    format!("member {member_id:x} of cluster {cluster_id:x}, incarnation ")
}

fn read_text(disk: &dyn Disk, path: &Path) -> Result<Option<String>, StartError> {
    let bytes = disk.exists(path).then(|| read_small(disk, path));
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok(bytes.transpose()?.map(text))
}

fn refuse(path: &Path, what: String) -> StartError {
    StartError::DataDir {
        path: path.to_owned(),
        what,
        remedy: Remedy::SEE_MESSAGE,
    }
}

/// Refuses a log directory that is in use, for a member that has no data yet.
pub fn check_unused(disk: &dyn Disk, wal_dir: &Path) -> Result<(), StartError> {
    let owner = match read_text(disk, &wal_dir.join(OWNER))? {
        Some(owner) => owner,
        None if has_log(disk, wal_dir) => "an unknown member or an etcd".to_owned(),
        None => return Ok(()),
    };
    let what = format!(
        "the directory has the log of {owner}, but this member has no data: check --data-dir and \
         that its disk is mounted; if the data is lost, run Catena's `rebuild` with --wal-dir and \
         --peer-urls; to restore a snapshot, give --wal-dir an empty directory"
    );
    Err(refuse(wal_dir, what))
}

/// Checks that the log directory belongs to the member, or assigns it to a member that has no log
/// yet. `wal_dir` is `None` for the default directory.
pub fn claim(
    disk: &dyn Disk,
    data_dir: &Path,
    wal_dir: Option<&Path>,
    identity: &Identity,
) -> Result<(), StartError> {
    let default_dir = DataDirPaths::new(data_dir).wal();
    let paths = DataDirPaths::new(data_dir).with_wal_dir(wal_dir);
    let (dir, own) = (paths.wal(), owner_of(identity));
    let is_separate = dir != default_dir;
    if is_separate && has_log(disk, &default_dir) {
        let what = match has_log(disk, &dir) {
            true => format!(
                "the log is in the data directory, and {0} has another log, for example from \
                 before a restore: first move the files of {0} elsewhere, then move the files of \
                 this directory to {0}",
                dir.display()
            ),
            false => format!(
                "the log is still in the data directory: move all files of this directory to {}, \
                 or start without --wal-dir",
                dir.display()
            ),
        };
        return Err(refuse(&default_dir, what));
    }

    let recorded = read_text(disk, &paths.wal_dir_record())?;
    match read_text(disk, &dir.join(OWNER))? {
        Some(owner) if owner == own => {}
        Some(owner) => {
            let what = format!("the log belongs to {owner}, not to {own}: check --wal-dir");
            return Err(refuse(&dir, what));
        }
        None => {
            if is_separate || recorded.is_some() {
                check_first_use(disk, &paths, recorded.as_deref())?;
            }
            disk.create_dir_all(&dir).map_err(|error| io(&dir, error))?;
            if is_separate {
                sync_parents(disk, &dir)?;
            }
            replace(disk, &dir.join(OWNER), own.as_bytes())?;
        }
    }

    let current = is_separate.then(|| dir.to_string_lossy().into_owned());
    let record = paths.wal_dir_record();
    match current {
        _ if current == recorded => Ok(()),
        Some(current) => replace(disk, &record, current.as_bytes()),
        None => disk.remove(&record).map_err(|error| io(&record, error)),
    }
}

/// Refuses a log directory without an owner, unless both it and the member are unused.
fn check_first_use(
    disk: &dyn Disk,
    paths: &DataDirPaths,
    recorded: Option<&str>,
) -> Result<(), StartError> {
    let dir = paths.wal();
    if has_log(disk, &dir) {
        let what = "the directory has the log of an unknown member or an etcd: check --wal-dir; \
                    to move the log of this member, first start it once with the log in its old \
                    place";
        return Err(refuse(&dir, what.to_owned()));
    }
    if recorded.is_none() && !disk.exists(&paths.snap()) {
        return Ok(());
    }

    let last = recorded.map(|last| format!(", it was last in {last}"));
    let what = format!(
        "the log is missing{}: check --wal-dir and that its disk is mounted; if the log is lost, \
         rebuild the member with Catena's `rebuild`, or restore a snapshot",
        last.unwrap_or_default()
    );
    Err(refuse(&dir, what))
}

/// Returns the log directory outside the data directory, if the member has one and it exists.
pub fn find(
    disk: &dyn Disk,
    data_dir: &Path,
    identity: &Identity,
) -> Result<Option<PathBuf>, StartError> {
    let record = DataDirPaths::new(data_dir).wal_dir_record();
    let Some(dir) = read_text(disk, &record)?.map(PathBuf::from) else {
        return Ok(None);
    };
    let owner = read_text(disk, &dir.join(OWNER))?;
    Ok((owner == Some(owner_of(identity))).then_some(dir))
}

/// The ids of the cluster and of the member that own a log directory; `None` if it is unused.
pub fn owner(disk: &dyn Disk, wal_dir: &Path) -> Result<Option<(u64, u64)>, StartError> {
    let text = read_text(disk, &wal_dir.join(OWNER))?.unwrap_or_default();
    let mut ids = text
        .split([' ', ','])
        .filter_map(|word| u64::from_str_radix(word, 16).ok());
    match (ids.next(), ids.next()) {
        (Some(member_id), Some(cluster_id)) => Ok(Some((cluster_id, member_id))),
        _ => check_unused(disk, wal_dir).map(|()| None),
    }
}

/// Whether the member last had its log in this directory, which is now missing or empty.
pub fn is_lost(disk: &dyn Disk, data_dir: &Path, wal_dir: &Path) -> Result<bool, StartError> {
    let paths = DataDirPaths::new(data_dir).with_wal_dir(Some(wal_dir));
    let recorded = read_text(disk, &paths.wal_dir_record())?.map(PathBuf::from);
    Ok(recorded == Some(paths.wal()) && check_unused(disk, wal_dir).is_ok())
}

/// Whether the log directory has the log of this member. Fails if it has another log.
pub fn has_log_of(
    disk: &dyn Disk,
    wal_dir: &Path,
    cluster_id: u64,
    member_id: u64,
) -> Result<bool, StartError> {
    let owner = match read_text(disk, &wal_dir.join(OWNER))? {
        Some(owner) if owner.starts_with(&any_incarnation_of(cluster_id, member_id)) => {
            return Ok(true);
        }
        Some(owner) => owner,
        None if has_log(disk, wal_dir) => "an unknown member or an etcd".to_owned(),
        None => return Ok(false),
    };
    let what = format!(
        "the log belongs to {owner}, not to member {member_id:x}: check --wal-dir, or move this \
         log elsewhere"
    );
    Err(refuse(wal_dir, what))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use catena_runtime::SystemDisk;

    use super::*;

    const IDENTITY: Identity = Identity {
        cluster_id: 1,
        member_id: 2,
        incarnation: 3,
    };

    /// Claims a log directory below `root` and writes a segment, as a start does.
    fn start(root: &Path, wal_dir: Option<&str>, identity: &Identity) -> Result<(), String> {
        let (data_dir, wal_dir) = (root.join("data"), wal_dir.map(|name| root.join(name)));
        fs::create_dir_all(data_dir.join("member")).unwrap();
        let claimed = claim(&SystemDisk, &data_dir, wal_dir.as_deref(), identity);
        claimed.map_err(|error| error.to_string())?;
        let paths = DataDirPaths::new(&data_dir).with_wal_dir(wal_dir.as_deref());
        fs::write(paths.wal().join("0.wal"), "x").unwrap();
        fs::create_dir_all(paths.snap()).unwrap();
        Ok(())
    }

    #[test]
    fn missing_and_foreign_logs_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        start(root, Some("log"), &IDENTITY).unwrap();
        fs::create_dir(root.join("etcd")).unwrap();
        fs::write(root.join("etcd/0-0.wal"), "x").unwrap();

        let reborn = Identity {
            incarnation: 4,
            ..IDENTITY
        };
        for (wal_dir, identity, text) in [
            (None, IDENTITY, "the log is missing, it was last in"),
            (Some("empty"), IDENTITY, "the log is missing"),
            (Some("etcd"), IDENTITY, "unknown member or an etcd"),
            (Some("log"), reborn, "belongs to member 2 of cluster 1"),
        ] {
            let error = start(root, wal_dir, &identity).unwrap_err();
            assert!(error.contains(text), "{wal_dir:?}: {error}");
        }
        assert!(!root.join("empty").exists());

        start(root, Some("log"), &IDENTITY).unwrap();
        for (name, is_unused) in [("log", false), ("etcd", false), ("empty", true)] {
            let checked = check_unused(&SystemDisk, &root.join(name));
            assert_eq!(checked.is_ok(), is_unused, "{name}");
        }
    }

    #[test]
    fn advice_to_move_the_log_overwrites_no_other_log() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        start(root, Some("log"), &IDENTITY).unwrap();
        fs::remove_dir_all(root.join("data")).unwrap();
        let has_log_of = |id| has_log_of(&SystemDisk, &root.join("log"), 1, id).ok();
        assert_eq!((has_log_of(2), has_log_of(3)), (Some(true), None));
        start(root, None, &IDENTITY).unwrap();
        let error = start(root, Some("log"), &IDENTITY).unwrap_err();
        assert!(error.contains("has another log"), "{error}");
    }

    #[test]
    fn log_can_be_moved_out_and_back() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let (inside, outside) = (root.join("data/member/wal"), root.join("log"));
        let found = || find(&SystemDisk, &root.join("data"), &IDENTITY).unwrap();
        start(root, None, &IDENTITY).unwrap();
        start(root, Some("data/member/wal/"), &IDENTITY).unwrap();
        let error = start(root, Some("log"), &IDENTITY).unwrap_err();
        assert!(error.contains("move all files"), "{error}");
        fs::rename(&inside, &outside).unwrap();
        start(root, Some("log"), &IDENTITY).unwrap();
        assert_eq!(found(), Some(outside.clone()));
        fs::rename(&outside, &inside).unwrap();
        start(root, None, &IDENTITY).unwrap();
        assert_eq!(found(), None);
    }
}
