//! The last good configuration: a copy on disk of the store's documents.
//!
//! A process starts with this copy when the store is unreachable or its documents are rejected.
//! Each process needs a file of its own; processes that share a file would overwrite each other's
//! documents. The file is replaced atomically: written under another name, synced and renamed. Only
//! its owner can read it, since documents may contain secrets.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_runtime::{SystemDisk, replace_file};
use catena_util::task::spawn_blocking;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tracing::warn;

use super::StorePosition;
use crate::{
    Error, Format, Layer, Result,
    documents::{Document, DocumentId},
};

/// Version of the file format.
const FORMAT_VERSION: u32 = 1;

/// The store's documents that this process has worked with.
#[derive(Clone, Default)]
pub(crate) struct LastGood {
    /// Increases with each change within a process.
    pub(crate) sequence: u64,
    pub(crate) position: StorePosition,
    pub(crate) documents: Vec<Arc<Document>>,
}

/// The content of the file, as JSON.
#[derive(Serialize, Deserialize)]
struct SavedConfig {
    #[serde(rename = "form")]
    format_version: u32,
    #[serde(rename = "mark")]
    position: StorePosition,
    documents: Vec<SavedDocument>,
}

#[derive(Serialize, Deserialize)]
struct SavedDocument {
    layer: Layer,
    name: Arc<str>,
    format: Format,
    version: u64,
    at_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    apply: Option<u64>,
    content: String,
}

/// Reads the file; `None` if it does not exist.
pub(crate) fn load(path: &Path) -> Result<Option<LastGood>> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::file(path, error)),
    };

    let saved: SavedConfig = serde_json::from_slice(&bytes)
        .ok()
        .filter(|saved: &SavedConfig| saved.format_version == FORMAT_VERSION)
        .ok_or_else(|| {
            let reason = "the file is damaged, or this release does not support its format";
            Error::file(path, reason)
        })?;

    let document = |saved: SavedDocument| {
        Arc::new(Document {
            id: DocumentId {
                layer: saved.layer,
                name: saved.name,
            },
            format: saved.format,
            bytes: saved.content.into(),
            version: saved.version,
            at_ms: saved.at_ms,
            apply: saved.apply,
        })
    };

    Ok(Some(LastGood {
        sequence: 0,
        position: saved.position,
        documents: saved.documents.into_iter().map(document).collect(),
    }))
}

/// Writes the file. Threads may call it concurrently; an older configuration never replaces a newer
/// one.
pub(crate) struct LastGoodWriter {
    path: PathBuf,
    /// The sequence number that was written last. Locked during a write, so only blocking threads
    /// may take it.
    written: Mutex<u64>,
}

impl LastGoodWriter {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self {
            path,
            written: Mutex::new(0),
        }
    }

    /// Replaces the file durably, unless it has a newer configuration.
    pub(crate) fn save(&self, last_good: &LastGood) -> Result<()> {
        let mut written = self.written.lock();
        if last_good.sequence < *written {
            return Ok(());
        }
        write(&self.path, last_good).map_err(|error| Error::file(&self.path, error))?;
        *written = last_good.sequence;
        Ok(())
    }
}

fn write(path: &Path, last_good: &LastGood) -> io::Result<()> {
    let document = |document: &Arc<Document>| SavedDocument {
        layer: document.id.layer,
        name: document.id.name.clone(),
        format: document.format,
        version: document.version,
        at_ms: document.at_ms,
        apply: document.apply,
        content: match std::str::from_utf8(&document.bytes) {
            Ok(text) => text.to_owned(),
            // Documents in effect were parsed, so they can be decoded.
            Err(_utf_16) => catena_text::decode(&document.bytes)
                .unwrap_or_default()
                .into_owned(),
        },
    };

    let saved = SavedConfig {
        format_version: FORMAT_VERSION,
        position: last_good.position,
        documents: last_good.documents.iter().map(document).collect(),
    };
    replace_file(&SystemDisk, path, &serde_json::to_vec(&saved)?)
}

/// Saves each new configuration until the sender is dropped. Configurations that are replaced while
/// another is being written are skipped.
pub(crate) async fn save_all(writer: Arc<LastGoodWriter>, mut latest: watch::Receiver<LastGood>) {
    while latest.changed().await.is_ok() {
        let last_good = latest.borrow_and_update().clone();
        let writer = writer.clone();
        match spawn_blocking(move || writer.save(&last_good)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn!(%error, "cannot save the last good configuration"),
            Err(_stopping) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn saved_documents_are_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("last-good.json");
        assert!(load(&path).unwrap().is_none());

        let writer = LastGoodWriter::new(path.clone());
        for version in 1..3 {
            let document = Document {
                id: DocumentId {
                    layer: Layer::Profile,
                    name: "user@eu/main".into(),
                },
                format: Format::Toml,
                bytes: "a = 'ü'\n".into(),
                version,
                at_ms: 1,
                apply: Some(7),
            };

            let last_good = LastGood {
                sequence: version,
                position: StorePosition {
                    cluster: u64::MAX,
                    revision: 7,
                },
                documents: vec![Arc::new(document)],
            };

            writer.save(&last_good).unwrap();
            let loaded = load(&path).unwrap().unwrap();
            assert_eq!(loaded.position, last_good.position);
            assert_eq!(loaded.documents, last_good.documents);
        }
        writer.save(&LastGood::default()).unwrap();

        let loaded = load(&path).unwrap().unwrap();
        assert_eq!(
            loaded.documents.len(),
            1,
            "an older configuration does not replace a newer one"
        );

        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn a_damaged_file_is_an_error_without_its_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("last-good.json");
        for text in [
            "",
            "hunter2",
            r#"{"form":2,"mark":{"cluster":0,"revision":0},"documents":[]}"#,
        ] {
            fs::write(&path, text).unwrap();
            let error = load(&path).err().unwrap().to_string();
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
