//! Documents and their identity.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use serde_json::{Map, Value};

use super::{Content, Format, Layer, SHARED};
use crate::{Error, Result, seal::Unsealer, tree};

/// Identifies a document. Documents are merged in this order: by layer, then by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct DocumentId {
    pub(crate) layer: Layer,
    /// The file's path, or `{application}/{document}` in the store.
    pub(crate) name: Arc<str>,
}

impl DocumentId {
    /// The name without the application or the directory.
    pub(crate) fn short_name(&self) -> &str {
        self.name.rsplit('/').next().unwrap_or_default()
    }

    /// Whether this is a stored document of the process's application or profile.
    pub(crate) fn is_own(&self) -> bool {
        self.layer.is_stored() && !self.is_of(SHARED)
    }

    /// Whether this is a stored document of an application.
    pub(crate) fn is_of(&self, app: &str) -> bool {
        self.layer.is_stored() && self.name.split('/').next() == Some(app)
    }

    /// Whether both are the same document. A gray rule moves a stored document to another layer.
    pub(crate) fn is_same_document(&self, other: &Self) -> bool {
        self == other
            || (self.name == other.name && self.layer.is_stored() && other.layer.is_stored())
    }
}

/// A document as its source returned it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Document {
    pub(crate) id: DocumentId,
    pub(crate) format: Format,
    pub(crate) bytes: Bytes,
    /// Increases by one with each publication; 0 if the document is not from the store.
    pub(crate) version: u64,
    /// Time of publication, in milliseconds since 1970; 0 if unknown.
    pub(crate) at_ms: u64,
    /// The id of the apply that has published this version together with other documents.
    pub(crate) apply: Option<u64>,
}

impl Document {
    /// A JSON document with the given tree.
    pub(crate) fn from_tree(layer: Layer, name: &str, tree: &Value) -> Self {
        Self {
            id: DocumentId {
                layer,
                name: name.into(),
            },
            format: Format::Json,
            bytes: tree.to_string().into(),
            version: 0,
            at_ms: 0,
            apply: None,
        }
    }
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Document")
            .field("id", &self.id)
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

/// A parsed document.
#[derive(Clone)]
pub(crate) struct ParsedDocument {
    pub(crate) document: Arc<Document>,
    /// The tree as in the document. It is empty if the document cannot be read by path.
    pub(crate) tree: Arc<Value>,
    /// The same tree with unsealed values.
    pub(super) unsealed: Arc<Value>,
    /// The content, if it is not one map. Such a document cannot be read by path.
    pub(crate) non_map: Option<Arc<NonMapContent>>,
}

/// The content of a document in the store that is not one map, such as a list.
pub(crate) struct NonMapContent {
    values: Vec<Value>,
    /// Why it cannot be read by path.
    pub(crate) error: Error,
}

impl ParsedDocument {
    pub(crate) fn parse(document: Arc<Document>, unsealer: &Unsealer) -> Result<Self> {
        // A plain text document has one key: its name without the application or the directory.
        let DocumentId { layer, name } = &document.id;
        let short_name = document.id.short_name();
        let content = document.format.parse(short_name, &document.bytes)?;
        if let Some(error) = content.path_error(name) {
            return Self::from_non_map(document, content, error);
        }

        let tree = Arc::new(content.into_tree(name)?);
        let stored = layer.is_stored().then_some(&**name);
        let unsealed = unsealer.unseal(stored, &tree)?;
        Ok(Self {
            unsealed: unsealed.map_or_else(|| tree.clone(), Arc::new),
            tree,
            document,
            non_map: None,
        })
    }

    /// A document that is not one map, and so cannot be read by path. The store may have such
    /// documents for other programs, but a local file is for this one.
    fn from_non_map(document: Arc<Document>, content: Content, error: Error) -> Result<Self> {
        if !document.id.layer.is_stored() {
            return Err(error);
        }
        let tree = Arc::new(Value::Object(Map::new()));
        let values = content.values().to_vec();
        Ok(Self {
            document,
            tree: tree.clone(),
            unsealed: tree,
            non_map: Some(Arc::new(NonMapContent { values, error })),
        })
    }

    /// Whether the document has a value at a path, even if it cannot be read there.
    pub(super) fn has_path(&self, path: &str) -> bool {
        let non_map = self.non_map.iter().flat_map(|content| &content.values);
        let mut values = non_map.chain([&*self.tree]);
        values.any(|value| tree::lookup(value, path).is_some())
    }
}
