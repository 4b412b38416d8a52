//! Detection of lost batches, and the size of the stored data.
//!
//! sled stores the number of the last batch and the size of all pairs with each batch. The number
//! is also written to a small file outside of sled, after the batch is durable. If sled has a lower
//! number than the file, it has lost batches. The file is not synced. After a power failure it may
//! contain an older number, which detects fewer losses but never reports a wrong one.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_runtime::{Disk, File, OpenMode};

use super::engine::{damaged, open_error};
use crate::{backend::directory, error::Fatal};

/// The key of [`Usage`] in the data tree. It is greater than the keys of all buckets.
pub(super) const USAGE_KEY: [u8; 1] = [0xff];

/// Approximate overhead of a pair in sled.
const PAIR_OVERHEAD_BYTES: u64 = 16;

/// The file with the number of the last batch.
const FILE: &str = "written";

/// Updated with each batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    /// Number of all batches that were ever written.
    pub(super) batches: u64,
    /// Size of the stored pairs, as counted by [`pair_bytes`].
    pub(super) bytes: u64,
}

impl Usage {
    pub(super) fn encode(self) -> [u8; 16] {
        let mut out = [0; 16];
        out[..8].copy_from_slice(&self.batches.to_be_bytes());
        out[8..].copy_from_slice(&self.bytes.to_be_bytes());
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (batches, bytes) = bytes.split_first_chunk::<8>()?;
        Some(Self {
            batches: u64::from_be_bytes(*batches),
            bytes: u64::from_be_bytes(bytes.try_into().ok()?),
        })
    }
}

/// The size of a pair in [`Usage`].
pub(super) fn pair_bytes(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64 + PAIR_OVERHEAD_BYTES
}

/// The file with the number of the last batch and its CRC-32C.
pub(super) struct BatchCounter {
    path: PathBuf,
    file: Arc<dyn File>,
}

impl BatchCounter {
    pub(super) fn open(disk: &dyn Disk, dir: &Path) -> Result<Self, Fatal> {
        let path = dir.join(FILE);
        let file = disk
            .open(&path, OpenMode::Create)
            .map_err(|error| directory::io_error(&path, error))?;
        Ok(Self { path, file })
    }

    /// Creates the file and its directory. Returns false if the file exists.
    pub(super) fn create(disk: &dyn Disk, dir: &Path) -> Result<bool, Fatal> {
        disk.create_dir_all(dir)
            .map_err(|error| directory::io_error(dir, error))?;
        let path = dir.join(FILE);
        match disk.open(&path, OpenMode::CreateNew) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            Err(error) => Err(directory::io_error(&path, error)),
        }
    }

    /// Records a batch that is durable in sled.
    pub(super) fn record(&self, usage: Usage) -> Result<(), Fatal> {
        let mut record = [0; 12];
        record[..8].copy_from_slice(&usage.batches.to_be_bytes());
        let crc = crc32c::crc32c(&record[..8]);
        record[8..].copy_from_slice(&crc.to_be_bytes());
        let written = self.file.write_all_at(&record, 0);
        written.map_err(|error| directory::io_error(&self.path, error))
    }

    /// The recorded number; 0 if there is no valid one.
    fn batches(&self) -> u64 {
        let mut record = [0; 12];
        if self.file.read_exact_at(&mut record, 0).is_err() {
            return 0;
        }
        let (batches, crc) = record.split_at(8);
        if crc32c::crc32c(batches).to_be_bytes() != *crc {
            return 0;
        }
        batches.try_into().map_or(0, u64::from_be_bytes)
    }
}

/// Reads all pairs and compares them with the recorded usage.
pub(super) fn verify(
    data: &sled::Tree,
    batch_counter: &BatchCounter,
    dir: &Path,
) -> Result<Usage, Fatal> {
    let recorded = data
        .get(USAGE_KEY)
        .map_err(|error| open_error(dir, error))?;
    let recorded = match &recorded {
        Some(recorded) => Usage::decode(recorded)
            .ok_or_else(|| damaged(dir, "its batch counter cannot be read"))?,
        None => Usage::default(),
    };
    if recorded.batches < batch_counter.batches() {
        return Err(damaged(dir, "the last batches are missing"));
    }

    let mut found = 0;
    for pair in data.range(..USAGE_KEY) {
        let (key, value) = pair.map_err(|error| open_error(dir, error))?;
        found += pair_bytes(&key[1..], &value);
    }

    if found != recorded.bytes {
        return Err(damaged(
            dir,
            &format!("expected {} bytes of data, found {found}", recorded.bytes),
        ));
    }
    Ok(recorded)
}
