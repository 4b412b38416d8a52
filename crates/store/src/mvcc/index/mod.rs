//! The key index: from a key to the revisions of its versions.
//!
//! ```text
//! KeyIndex ── key ──▶ KeyHistory: [PackedVersions ◀─ PackedVersions] │ newest versions, unpacked
//! ```
//!
//! - [`KeyIndex`] is a persistent (copy-on-write) ordered map. A clone is cheap and serves as a
//!   snapshot.
//! - `KeyHistory` holds the versions of one key and can be extended while others read it.
//! - [`KeyVersion`] is one version: its revision, the revision that created the key, and its
//!   number.
//! - `PackedVersions` stores older versions in a few bytes each.

mod key_history;
mod key_index;
mod key_version;
mod packed_versions;

pub(crate) use key_history::KeyHistory;
pub(crate) use key_index::{IndexBuilder, Key, KeyIndex};
pub(crate) use key_version::KeyVersion;
