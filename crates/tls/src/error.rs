//! The errors of this crate. They never quote a file, because it can contain a private key.

use std::{
    fmt,
    path::{Path, PathBuf},
};

/// Why certificates or a key cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unusable(String);

impl Unusable {
    pub(crate) fn new(reason: impl fmt::Display) -> Self {
        Self(reason.to_string())
    }
}

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use {}: {reason}", .path.display())]
pub struct FileError {
    path: PathBuf,
    reason: String,
}

impl FileError {
    /// The error for a file, with its reason.
    pub fn new(path: &Path, reason: impl fmt::Display) -> Self {
        // The second text is the start of the first in Base64, as Kubernetes stores secrets.
        let name = path.to_string_lossy();
        if name.contains("-----BEGIN") || name.starts_with("LS0tLS1CRUdJTi") {
            return Self {
                path: "the setting".into(),
                reason: "it has the content of a PEM file, but must be the path of the file".into(),
            };
        }
        Self {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}
