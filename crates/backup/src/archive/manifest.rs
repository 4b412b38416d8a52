//! [`Manifest`]: the description of a backup.

use std::{collections::BTreeMap, fmt};

use catena_collector::alerts::time;
use catena_terminal::humanized;
use catena_text::printable;
use serde::{Deserialize, Serialize};

/// The version of the format. It changes only if an earlier release could not restore the backup.
pub(crate) const FORMAT: u32 = 1;

pub(crate) const STORE_FILE: &str = "store.db";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) format: u32,
    pub(crate) created_ms: i64,
    /// The revision of the store, and its number of keys.
    pub(crate) revision: i64,
    pub(crate) keys: u64,
    /// In the order of the archive. The snapshot of the store is the first.
    pub(crate) files: Vec<Entry>,
    /// The databases that share a file with another one, each with the name of that file.
    #[serde(default)]
    pub(crate) shared: BTreeMap<String, String>,
    /// The built-in services whose SQLite databases could not be saved.
    pub(crate) missing: Vec<String>,
    /// A revision that has deleted keys that Catena needs, and that was not undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) keys_deleted_at: Option<i64>,
    /// The data that needs another kind of backup, in words.
    pub(crate) not_covered: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) sha256: String,
}

/// Why a backup cannot be unpacked.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidManifest {
    #[error("it has format {0}, which needs a newer release")]
    Format(u32),
    #[error("it has no store")]
    NoStore,
    #[error("it names the file {0:?}")]
    FileName(String),
}

impl Manifest {
    /// Checks the format, and that no file would be created outside its directory.
    pub(super) fn validate(&self) -> Result<(), InvalidManifest> {
        if self.format != FORMAT {
            return Err(InvalidManifest::Format(self.format));
        }
        if self
            .files
            .first()
            .is_none_or(|file| file.name != STORE_FILE)
        {
            return Err(InvalidManifest::NoStore);
        }

        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        for Entry { name, .. } in &self.files {
            let stem = name.strip_suffix(".db");
            if !stem.is_some_and(|stem| stem.bytes().all(is_plain)) {
                return Err(InvalidManifest::FileName(name.clone()));
            }
        }
        Ok(())
    }

    /// The size of all files.
    pub(crate) fn bytes(&self) -> u64 {
        let sizes = self.files.iter().map(|file| file.bytes);
        sizes.fold(0, u64::saturating_add)
    }

    /// The file that has the database with this name.
    pub(crate) fn file_of(&self, name: &str) -> Option<&str> {
        let name = self.shared.get(name).map_or(name, String::as_str);
        let entry = self.files.iter().find(|entry| entry.name == name)?;
        Some(&entry.name)
    }

    /// What an incomplete backup lacks.
    pub(crate) fn lack(&self) -> Option<String> {
        let mut parts = Vec::new();
        if let Some(revision) = self.keys_deleted_at {
            parts.push(format!("the keys that revision {revision} has deleted"));
        }
        if !self.missing.is_empty() {
            let services = self.missing.join(", ");
            parts.push(format!("the SQLite databases of {}", printable(&services)));
        }
        (!parts.is_empty()).then(|| format!("the backup lacks {}", parts.join(", and ")))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.keys_deleted_at.is_none()
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "saved at {}:", time(self.created_ms))?;
        for Entry { name, bytes, .. } in &self.files {
            write!(f, "  {name:18} {}", humanized(*bytes))?;
            if name == STORE_FILE {
                write!(f, ", {} keys at revision {}", self.keys, self.revision)?;
            }
            writeln!(f)?;
        }

        for (name, file) in &self.shared {
            writeln!(f, "  {:18} in {}", printable(name), printable(file))?;
        }
        writeln!(f, "not covered:")?;

        for part in &self.not_covered {
            writeln!(f, "  {}", printable(part))?;
        }

        write!(
            f,
            "  traces and their metrics\n  settings, certificates and key files, such as the folder admin/"
        )
    }
}
