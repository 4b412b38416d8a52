//! What a source sends when it has changed.

use super::{Histories, StorePosition};
use crate::{
    Error, Layer,
    documents::{Document, DocumentId},
};

/// A source of documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The source of one layer that is not in the store.
    Layer(Layer),
    /// The store, which has several layers.
    Store,
}

impl Source {
    /// Whether a document comes from this source.
    pub(crate) fn owns(self, id: &DocumentId) -> bool {
        match self {
            Self::Layer(layer) => id.layer == layer,
            Self::Store => id.layer.is_stored(),
        }
    }
}

/// A message from a source.
pub(crate) enum SourceUpdate {
    /// All documents of a source other than the store, after each change.
    Documents(Source, Vec<Document>),
    /// The store's documents, after each change.
    Store(StoreUpdate),
    /// The source cannot be read. Its last known documents stay in effect.
    Unavailable(Source, Error),
}

/// The store's documents at one position.
#[derive(Default)]
pub(crate) struct StoreUpdate {
    /// The documents that apply to this process.
    pub(crate) documents: Vec<Document>,
    /// The documents that gray rules replace for this process.
    pub(crate) replaced: Vec<Document>,
    pub(crate) position: StorePosition,
    /// Present if the process may have missed versions.
    pub(crate) histories: Option<Histories>,
}
