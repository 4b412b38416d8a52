//! The file of a backup: a tar archive, compressed with gzip.
//!
//! ```text
//! manifest.json   the time, what is missing, and the size and the SHA-256 of the other files
//! store.db        a snapshot of the store, in etcd's format
//! orders.db …     the SQLite databases
//! ```

mod file;
mod manifest;
#[cfg(test)]
mod tests;

pub(crate) use file::{check_contents, describe, pack, revision, unpack};
pub(crate) use manifest::{Entry, FORMAT, Manifest, STORE_FILE};
