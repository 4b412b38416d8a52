//! [`SnapshotLoader`]: turns a snapshot stream into a state that can be installed.

use std::sync::Arc;

use bytes::Bytes;

use super::{RestoredState, restore_index::IndexRestorer};
use crate::backend::{Backend, Bucket, LoadError, Loader};

/// A [`Loader`] that builds the key index while the records pass. Otherwise, a new member would have
/// to read all records again before it could serve.
pub struct SnapshotLoader {
    backend: Arc<dyn Backend>,
    loader: Loader,
    index: IndexRestorer,
}

impl SnapshotLoader {
    /// Creates a loader for `backend`, which must be empty.
    pub fn new(backend: Arc<dyn Backend>) -> Self {
        Self {
            loader: Loader::new(backend.clone()),
            backend,
            index: IndexRestorer::default(),
        }
    }

    /// Loads the next frame.
    pub fn push(&mut self, frame: &[u8]) -> Result<(), LoadError> {
        self.loader
            .push_and_visit(frame, &mut |bucket, key, value| match bucket {
                Bucket::Key => self.index.add_record(key, value),
                _ => Ok(()),
            })
    }

    /// The sender's bytes in the header, once the header is loaded.
    pub fn meta(&self) -> Option<&Bytes> {
        self.loader.meta()
    }

    /// Ends the stream, and fails if it is incomplete. Sorts all keys, so it must not run on an async
    /// thread.
    pub fn finish(self) -> Result<RestoredState, LoadError> {
        self.loader.finish()?;
        Ok(RestoredState::new(self.backend, self.index.finish())?)
    }
}
