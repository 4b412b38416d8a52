//! Documents: their names, formats, metadata and layers, and how they are merged.

mod content;
mod document;
mod document_set;
mod format;
mod gray_rule;
mod json;
mod key;
mod layer;
mod meta;
mod name;
#[doc(hidden)]
pub mod outline;
mod overrides;
mod properties;
mod pruning;
mod slips;
mod unique_keys;
mod yaml;

pub(crate) use content::Content;
pub(crate) use document::{Document, DocumentId, ParsedDocument};
pub(crate) use document_set::DocumentSet;
pub use document_set::LayerValue;
pub(crate) use format::parse_json_value;
pub use format::{DOCUMENT_BYTES_MAX, Format};
pub use gray_rule::{GrayMatch, GrayRule, Identity};
pub use key::{AppName, DocumentName, SHARED};
pub(crate) use key::{KeyKind, check_name};
pub use layer::Layer;
pub use meta::{DocumentVersion, Meta};
pub(crate) use meta::{apply_of_publication, decode, encode, publication_of_apply, sha256};
pub use name::{NAME_BYTES_MAX, is_valid_name};
pub(crate) use name::{is_valid_name_of, name_syntax};
pub use overrides::Override;
pub(crate) use properties::insert_property;
pub(crate) use pruning::Pruning;
