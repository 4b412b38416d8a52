//! The identity file: which member of which cluster a data directory belongs to.
//!
//! The file also holds the *incarnation*, a random number drawn when the directory is created. The
//! other members remember it. A member that has lost its data has also lost the votes and entries
//! that it had acknowledged. Its new directory has a new incarnation, so the others notice and
//! refuse it under its old id.
//!
//! The *format* in the file rises with the [level](crate::LEVEL) of the cluster. So a version that
//! does not support this level refuses the directory before it changes anything.

use std::{io::ErrorKind, path::Path};

use catena_runtime::{Disk, Runtime};
use catena_store::codec::{self, DecodeError};
use serde::{Deserialize, Serialize};

use super::{
    DataDirPaths, checks,
    small_file::{io, read_small, replace},
};
use crate::{LEVEL, Remedy, StartError};

/// The format of a directory in a cluster of level 0. Each level adds one.
const FIRST_FORMAT: u32 = 1;

/// The highest format that this version reads.
const FORMAT: u32 = FIRST_FORMAT + LEVEL;

/// The identity of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster's id.
    pub cluster_id: u64,
    /// The member's id.
    pub member_id: u64,
    /// A random number, drawn when the data directory was created.
    pub incarnation: u64,
}

#[derive(Serialize, Deserialize)]
struct IdentityRecord {
    format: u32,
    cluster_id: u64,
    member_id: u64,
    incarnation: u64,
}

/// Returns the identity in a data directory, or `None` if the directory is unused. Refuses a
/// directory that has data but no identity.
pub fn read(disk: &dyn Disk, data_dir: &Path) -> Result<Option<Identity>, StartError> {
    let found = load(disk, data_dir)?;
    if found.is_none() {
        checks::check_identity(disk, &DataDirPaths::new(data_dir))?;
    }
    Ok(found)
}

/// Returns the level that the cluster of this directory is known to have reached.
pub(crate) fn level(disk: &dyn Disk, data_dir: &Path) -> Result<u32, StartError> {
    let record = load_record(disk, data_dir)?;
    Ok(record.map_or(0, |record| record.format.saturating_sub(FIRST_FORMAT)))
}

/// Changes the level in the identity file, which must exist.
pub(crate) fn set_level(disk: &dyn Disk, data_dir: &Path, level: u32) -> Result<(), StartError> {
    let path = DataDirPaths::new(data_dir).identity();
    let record = load_record(disk, data_dir)?;
    let mut record = record.ok_or_else(|| io(&path, ErrorKind::NotFound.into()))?;
    record.format = FIRST_FORMAT + level;
    replace(disk, &path, &codec::encode(&record))
}

fn load(disk: &dyn Disk, data_dir: &Path) -> Result<Option<Identity>, StartError> {
    Ok(load_record(disk, data_dir)?.map(|record| Identity {
        cluster_id: record.cluster_id,
        member_id: record.member_id,
        incarnation: record.incarnation,
    }))
}

fn load_record(disk: &dyn Disk, data_dir: &Path) -> Result<Option<IdentityRecord>, StartError> {
    let path = DataDirPaths::new(data_dir).identity();
    if !disk.exists(&path) {
        return Ok(None);
    }

    let refuse = |what: String, remedy: Remedy| StartError::DataDir {
        path: path.clone(),
        what,
        remedy,
    };

    let bytes = read_small(disk, &path)?;
    let record: IdentityRecord = codec::decode(&bytes).map_err(|error| match error {
        DecodeError::Format(_) => refuse(error.to_string(), Remedy::OtherVersion),
        damage => refuse(
            format!("the identity file is damaged: {damage}"),
            Remedy::Replace,
        ),
    })?;

    if record.format > FORMAT {
        let what = format!(
            "the data directory has format {}, this version reads up to {FORMAT}",
            record.format
        );
        return Err(refuse(what, Remedy::OtherVersion));
    }
    Ok(Some(record))
}

/// Returns the identity in a data directory, or creates one. Refuses the directory of another
/// member or cluster.
pub fn open(
    runtime: &Runtime,
    data_dir: &Path,
    cluster_id: u64,
    member_id: u64,
) -> Result<Identity, StartError> {
    let Some(identity) = load(runtime.disk.as_ref(), data_dir)? else {
        let identity = Identity {
            cluster_id,
            member_id,
            incarnation: runtime.random.next_u64(),
        };
        write(runtime.disk.as_ref(), data_dir, &identity, 0)?;
        return Ok(identity);
    };

    if (identity.cluster_id, identity.member_id) != (cluster_id, member_id) {
        return Err(StartError::DataDir {
            path: DataDirPaths::new(data_dir).identity(),
            what: format!(
                "the data directory belongs to member {:x} of cluster {:x}, not to member \
                 {member_id:x} of cluster {cluster_id:x}",
                identity.member_id, identity.cluster_id
            ),
            remedy: Remedy::OtherDirectory,
        });
    }
    Ok(identity)
}

pub(crate) fn write(
    disk: &dyn Disk,
    data_dir: &Path,
    identity: &Identity,
    level: u32,
) -> Result<(), StartError> {
    let paths = DataDirPaths::new(data_dir);
    let record = codec::encode(&IdentityRecord {
        format: FIRST_FORMAT + level,
        cluster_id: identity.cluster_id,
        member_id: identity.member_id,
        incarnation: identity.incarnation,
    });
    disk.create_dir_all(paths.member())
        .map_err(|error| io(paths.member(), error))?;
    // The identity is written last: if it exists, a restart does not sync these directories again.
    disk.sync_dir(data_dir)
        .map_err(|error| io(data_dir, error))?;
    sync_parents(disk, data_dir)?;
    replace(disk, &paths.identity(), &record)
}

/// Makes the name of the data directory durable, and the names of its parents, which may also be
/// new. Skips a parent that the member may not read, or whose file system cannot sync directories.
pub(super) fn sync_parents(disk: &dyn Disk, data_dir: &Path) -> Result<(), StartError> {
    for parent in data_dir.ancestors().skip(1) {
        // The last parent of a relative path is the current directory.
        let parent = match parent.as_os_str().is_empty() {
            true => Path::new("."),
            false => parent,
        };
        if let Err(error) = disk.sync_dir(parent)
            && !matches!(
                error.kind(),
                ErrorKind::PermissionDenied | ErrorKind::InvalidInput
            )
        {
            return Err(io(parent, error));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{path::PathBuf, sync::Arc};

    use catena_runtime::{File, OpenMode, SystemDisk};
    use parking_lot::Mutex;

    use super::*;

    /// The system's disk, but only directories below `readable` can be opened. Records which
    /// directories the program has tried to sync.
    struct RecordingDisk {
        readable: PathBuf,
        synced: Mutex<Vec<PathBuf>>,
    }

    impl RecordingDisk {
        fn new(readable: &Path) -> Arc<Self> {
            Arc::new(Self {
                readable: readable.to_owned(),
                synced: Mutex::default(),
            })
        }
    }

    impl Disk for RecordingDisk {
        fn open(&self, path: &Path, mode: OpenMode) -> std::io::Result<Arc<dyn File>> {
            SystemDisk.open(path, mode)
        }
        fn create_dir_all(&self, path: &Path) -> std::io::Result<()> {
            SystemDisk.create_dir_all(path)
        }
        fn list(&self, path: &Path) -> std::io::Result<Vec<String>> {
            SystemDisk.list(path)
        }
        fn exists(&self, path: &Path) -> bool {
            SystemDisk.exists(path)
        }
        fn rename(&self, from: &Path, to: &Path) -> std::io::Result<()> {
            SystemDisk.rename(from, to)
        }
        fn remove(&self, path: &Path) -> std::io::Result<()> {
            SystemDisk.remove(path)
        }
        fn remove_dir_all(&self, path: &Path) -> std::io::Result<()> {
            SystemDisk.remove_dir_all(path)
        }
        fn sync_dir(&self, path: &Path) -> std::io::Result<()> {
            self.synced.lock().push(path.to_owned());
            match path.starts_with(&self.readable) {
                true => SystemDisk.sync_dir(path),
                false => Err(ErrorKind::PermissionDenied.into()),
            }
        }
        fn real_path(&self, path: &Path) -> Option<PathBuf> {
            SystemDisk.real_path(path)
        }
    }

    fn refusal(result: Result<impl std::fmt::Debug, StartError>) -> String {
        result.unwrap_err().to_string()
    }

    #[test]
    fn reopened_directory_keeps_its_incarnation() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::system();
        let first = open(&runtime, dir.path(), 1, 2).unwrap();
        assert_eq!(open(&runtime, dir.path(), 1, 2).unwrap(), first);
        assert_eq!(
            read(runtime.disk.as_ref(), dir.path()).unwrap(),
            Some(first)
        );
    }

    /// a333e81 and e09f6dc read the format from the second byte, and accept only 1.
    #[test]
    fn older_versions_can_read_the_file_until_the_level_rises() {
        let dir = tempfile::tempdir().unwrap();
        let identity = open(&Runtime::system(), dir.path(), 1, 2).unwrap();
        let format = || std::fs::read(DataDirPaths::new(dir.path()).identity()).unwrap()[1];
        assert_eq!((level(&SystemDisk, dir.path()).unwrap(), format()), (0, 1));
        set_level(&SystemDisk, dir.path(), 1).unwrap();
        assert_eq!((level(&SystemDisk, dir.path()).unwrap(), format()), (1, 2));
        assert_eq!(read(&SystemDisk, dir.path()).unwrap(), Some(identity));
    }

    #[test]
    fn new_data_directory_is_synced_with_its_parents() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().join("new/data");
        let disk = RecordingDisk::new(&data_dir);
        let runtime = Runtime {
            disk: disk.clone(),
            ..Runtime::system()
        };
        open(&runtime, &data_dir, 1, 2).unwrap();
        let synced = disk.synced.lock();
        for name in data_dir.ancestors() {
            assert!(synced.iter().any(|dir| dir == name), "{name:?}: {synced:?}");
        }
    }

    #[test]
    fn parents_of_a_relative_path_end_with_the_current_directory() {
        let disk = RecordingDisk::new(Path::new("/"));
        sync_parents(&*disk, Path::new("new/data")).unwrap();
        assert_eq!(*disk.synced.lock(), [Path::new("new"), Path::new(".")]);
    }

    #[test]
    fn directory_of_another_member_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::system();
        open(&runtime, dir.path(), 1, 2).unwrap();
        assert!(refusal(open(&runtime, dir.path(), 1, 3)).contains("belongs to member 2"));
        assert!(refusal(open(&runtime, dir.path(), 9, 2)).contains("of cluster 1"));
    }

    #[test]
    fn newer_format_and_damage_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::system();
        open(&runtime, dir.path(), 1, 2).unwrap();

        let path = DataDirPaths::new(dir.path()).identity();
        let newer = IdentityRecord {
            format: FORMAT + 1,
            cluster_id: 1,
            member_id: 2,
            incarnation: 3,
        };
        std::fs::write(&path, codec::encode(&newer)).unwrap();
        assert!(
            refusal(read(runtime.disk.as_ref(), dir.path())).contains("has format 3, this version")
        );

        std::fs::write(&path, b"\x01").unwrap();
        assert!(refusal(read(runtime.disk.as_ref(), dir.path())).contains("damaged"));
    }
}
