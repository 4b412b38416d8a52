//! The files that record the applied terms, a rollback and a different history. All functions block
//! in disk calls.

use std::path::Path;

use catena_runtime::Disk;
use catena_store::{Position, codec};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    Remedy, StartError,
    data_dir::{
        DataDirPaths,
        small_file::{read_small, replace},
    },
};

/// The last rollback of this member.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct RollbackRecord {
    /// The member may have acknowledged entries up to this position.
    pub(super) floor: Position,
    /// When it was detected, in seconds since 1970. Only the alert depends on it.
    pub(super) unix_secs: u64,
}

/// Reads a record, if its file exists.
pub(super) fn read<T: DeserializeOwned>(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Option<T>, StartError> {
    if !disk.exists(path) {
        return Ok(None);
    }
    let bytes = read_small(disk, path)?;
    let record = bytes
        .split_last_chunk()
        .filter(|(body, checksum)| crc32c::crc32c(body).to_le_bytes() == **checksum)
        .and_then(|(body, _)| codec::decode(body).ok());
    record.map(Some).ok_or_else(|| StartError::DataDir {
        path: path.to_owned(),
        what: "the file is damaged".to_owned(),
        remedy: Remedy::Replace,
    })
}

/// Writes a record, followed by its CRC-32C.
pub(super) fn write(
    disk: &dyn Disk,
    path: &Path,
    record: &impl Serialize,
) -> Result<(), StartError> {
    let body = codec::encode(record);
    let checksum = crc32c::crc32c(&body).to_le_bytes();
    replace(disk, path, &[&body[..], &checksum].concat())
}

/// Refuses the directory of a member that has stopped because its data differed. It would serve
/// that data after each restart, until its next contact with the leader.
pub(crate) fn check_not_diverged(disk: &dyn Disk, paths: &DataDirPaths) -> Result<(), StartError> {
    let path = paths.diverged();
    if !disk.exists(&path) {
        return Ok(());
    }
    let what = String::from_utf8_lossy(&read_small(disk, &path)?).into_owned();
    Err(StartError::DataDir {
        path,
        what,
        remedy: Remedy::Replace,
    })
}
