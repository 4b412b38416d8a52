//! Creates the data directory of a member from a snapshot file.
//!
//! The result looks as if the cluster had been bootstrapped, its first log entries had produced the
//! state in the file, and the log had been purged after them. Every member of the new cluster
//! restores the same file with the same list of members, so all of them start with the same state
//! at the same log position.
//!
//! ```text
//! snap/     the data of the file, the members, the Raft configuration, applied = (term 1, index = number of members)
//! wal/      purged up to that index; a vote in term 1, so that the first election is in term 2
//! identity  written last: a directory without it was not restored completely, and the next restore refuses it
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use catena_runtime::Runtime;
use catena_store::{
    Member, Position,
    backend::{Engine, StagedEngine},
    bbolt,
    import::{self, NewCluster, import},
};
use catena_wal::{Options, Record, Wal};

use super::{DataDirPaths, force_new_cluster, identity, small_file, wal_dir};
use crate::{
    LEVEL, StartError,
    runtime::blocking,
    types::{self, LogId, Peer, Vote},
    wire,
};

/// The term of the restored state, as in etcd.
pub(crate) const TERM: u64 = 1;

/// What to restore, and for which member.
#[derive(Clone, Debug)]
pub struct Restore {
    /// The data directory, which must be absent or empty.
    pub data_dir: PathBuf,
    /// The directory for the log, if not the default. It must not have a log.
    pub wal_dir: Option<PathBuf>,
    /// The engine for the applied state.
    pub engine: Engine,
    /// The id of the new cluster.
    pub cluster_id: u64,
    /// The id of the member that gets this directory. It must be one of `members`.
    pub member_id: u64,
    /// All members of the new cluster.
    pub members: Vec<Member>,
    /// Number by which the revision is raised; 0 keeps the history as it is.
    pub revision_bump: i64,
}

/// Why a snapshot was not restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory has files already.
    #[error("data-dir \"{0}\" not empty or could not be read")]
    NotEmpty(PathBuf),
    /// The list of members has no voter, or lacks this member.
    #[error("the list of members has no voter or lacks this member")]
    Members,
    /// The snapshot file cannot be read, or the engine cannot be written.
    #[error(transparent)]
    Import(#[from] import::Error),
    /// The log or the identity cannot be written.
    #[error(transparent)]
    Directory(#[from] StartError),
}

/// Restores the snapshot `file`.
pub async fn restore(
    runtime: &Runtime,
    restore: Restore,
    file: bbolt::Reader,
) -> Result<(), RestoreError> {
    let dir = restore.data_dir.clone();
    let is_taken = |dir: &Path| {
        runtime
            .disk
            .list(dir)
            .map_or(true, |names| !names.is_empty())
    };

    if runtime.disk.exists(&dir) && is_taken(&dir) {
        return Err(RestoreError::NotEmpty(dir));
    }
    if !restore
        .members
        .iter()
        .any(|member| member.id == restore.member_id)
    {
        return Err(RestoreError::Members);
    }

    let (disk, log_dir) = (runtime.disk.as_ref(), restore.wal_dir.as_deref());
    if let Some(log_dir) = log_dir {
        wal_dir::check_unused(disk, log_dir)?;
    }

    let paths = DataDirPaths::new(&dir).with_wal_dir(log_dir);
    let position = Position {
        term: TERM,
        index: restore.members.len() as u64,
    };

    let new_cluster = NewCluster {
        cluster_id: restore.cluster_id,
        membership: membership(&restore.members).ok_or(RestoreError::Members)?,
        members: restore.members,
        position,
        revision_bump: restore.revision_bump,
    };
    let first = new_cluster.members.iter().map(|member| member.id).min();

    let identity = identity::Identity {
        cluster_id: restore.cluster_id,
        member_id: restore.member_id,
        incarnation: runtime.random.next_u64(),
    };

    disk.create_dir_all(paths.member())
        .map_err(|error| small_file::io(paths.member(), error))?;
    wal_dir::claim(disk, &dir, log_dir, &identity)?;
    import_file(runtime, restore.engine, &paths, file, new_cluster).await?;

    write_log(
        runtime,
        &paths,
        position,
        first.unwrap_or(restore.member_id),
    )
    .await?;

    // A flag that is left from an earlier recovery must not remove the new members.
    force_new_cluster::create_marker(disk, &paths)?;
    small_file::replace(disk, &paths.restored(), b"")?;

    // The file may have users and roles, which an older version would ignore.
    identity::write(disk, &dir, &identity, LEVEL)?;
    Ok(())
}

/// The Raft configuration of a cluster in which all members are voters, encoded as the store keeps
/// it.
fn membership(members: &[Member]) -> Option<Bytes> {
    let voters: BTreeSet<u64> = members.iter().map(|member| member.id).collect();
    let peers: BTreeMap<u64, Peer> = members
        .iter()
        .map(|member| {
            let (name, peer_urls) = (member.name.clone(), member.peer_urls.clone());
            (member.id, Peer { name, peer_urls })
        })
        .collect();
    types::membership(voters, peers).as_ref().map(wire::encode)
}

async fn import_file(
    runtime: &Runtime,
    engine: Engine,
    paths: &DataDirPaths,
    file: bbolt::Reader,
    new_cluster: NewCluster,
) -> Result<(), RestoreError> {
    let (disk, dir) = (runtime.disk.clone(), paths.snap());
    let imported = blocking(runtime, "restore", move || {
        disk.create_dir_all(&dir)
            .map_err(|error| small_file::io(&dir, error))?;
        let staged = StagedEngine::begin(engine, &disk, &dir).map_err(StartError::from)?;
        import(&file, staged.backend().as_ref(), &new_cluster)?;
        staged.promote().map_err(StartError::from)?;
        Ok(())
    });
    imported.await
}

async fn write_log(
    runtime: &Runtime,
    paths: &DataDirPaths,
    position: Position,
    voted_for: u64,
) -> Result<(), StartError> {
    let (runtime_of_wal, dir) = (runtime.clone(), paths.wal());
    let opened = blocking(runtime, "open log", move || {
        Wal::open(&runtime_of_wal, &dir, Options::default())
    });
    let (wal, _) = opened.await?;

    let upto: LogId = wire::log_id(position.term, position.index);
    let vote = Vote::new(TERM, voted_for);
    let records = vec![
        Record::Vote(wire::encode(&vote)),
        Record::Purge {
            upto: position.index,
            mark: wire::encode(&upto),
        },
    ];
    wal.write(records).await?;
    wal.close().await;
    Ok(())
}
