//! The output of `etcdutl snapshot status`.

use std::collections::HashSet;

use bytes::Bytes;
use catena_api::KeyValue;

use super::{Error, Reader};
use crate::backend::{Bucket, Visit};

/// Lengths of the record keys of puts and of tombstones.
const REVISION_BYTES: usize = 17;
const TOMBSTONE_BYTES: usize = 18;

/// Summary of a snapshot file, with the numbers that etcd reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// CRC-32C of all bucket names, keys and values, in order.
    pub hash: u32,
    /// Main revision of the last record.
    pub revision: i64,
    /// Number of keys that exist at the last revision.
    pub total_keys: u64,
    /// Size of the database in bytes.
    pub total_bytes: u64,
    /// The storage version; empty before 3.6.
    pub version: String,
}

impl Reader {
    /// Reads the whole file. Every existing key is held in memory once.
    pub fn status(&self) -> Result<Status, Error> {
        let mut status = Status {
            total_bytes: self.file_bytes(),
            ..Status::default()
        };

        let mut live = HashSet::new();
        for bucket in self.buckets() {
            status.hash = crc32c::crc32c_append(status.hash, bucket);
            let mut wrong = None;
            self.scan(bucket, &mut |key, value| {
                status.hash = crc32c::crc32c_append(status.hash, key);
                status.hash = crc32c::crc32c_append(status.hash, value);
                if bucket == Bucket::Meta.name().as_bytes() && key == b"storageVersion" {
                    status.version = String::from_utf8_lossy(value).into_owned();
                }

                if bucket == Bucket::Key.name().as_bytes() {
                    match parse_main_revision(key) {
                        Some(revision) => status.revision = revision,
                        None => wrong = Some(Bytes::copy_from_slice(key)),
                    }
                    count_live_key(&mut live, key, value);
                }

                if wrong.is_some() {
                    Visit::Stop
                } else {
                    Visit::Continue
                }
            })?;

            if let Some(key) = wrong {
                return Err(Error::Malformed(format!(
                    "cannot parse revision key: {key:?}"
                )));
            }
        }
        status.total_keys = live.len() as u64;
        Ok(status)
    }
}

fn count_live_key(live: &mut HashSet<Bytes>, key: &[u8], value: &[u8]) {
    let user_key = KeyValue::from_encoded(Bytes::copy_from_slice(value)).key();
    if key.len() == TOMBSTONE_BYTES {
        live.remove(&user_key);
    } else {
        // A copy, so that the set does not keep the values in memory.
        live.insert(Bytes::copy_from_slice(&user_key));
    }
}

/// The main revision in the key of a record.
fn parse_main_revision(key: &[u8]) -> Option<i64> {
    let (main, rest) = key.split_first_chunk::<8>()?;
    let fits = matches!(key.len(), REVISION_BYTES | TOMBSTONE_BYTES) && rest.first() == Some(&b'_');
    let main = i64::try_from(u64::from_be_bytes(*main)).ok()?;
    fits.then_some(main)
}
