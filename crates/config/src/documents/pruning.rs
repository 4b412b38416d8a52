//! [`Pruning`]: the record of a document that an apply has deleted.

use serde::{Deserialize, Serialize};

/// A process that starts while it rejects the apply needs the document again. This record tells it which
/// versions to read from the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pruning {
    /// The id of the apply.
    pub(crate) apply: u64,
    /// The time of the apply, in milliseconds since 1970.
    pub(crate) at_ms: u64,
    /// The first and the last version since the document was created.
    pub(crate) versions: (u64, u64),
}
