//! Events on watches.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Pair, json};

/// A record of what happened on a watch: a request or a message.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Watch {
    /// The number of the stream.
    pub client: u64,
    /// The number of the watch, unique in the run. A resumed watch has a new number.
    pub watch: u64,
    /// The member that was addressed.
    pub endpoint: String,
    /// Time: for `create` before the request was sent, else after the message was read.
    pub ns: u64,
    /// What happened.
    #[serde(flatten)]
    pub event: WatchEvent,
}

/// What happened on a watch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "ev", rename_all = "lowercase")]
pub enum WatchEvent {
    /// The client requested the watch.
    Create {
        /// The request.
        args: WatchArgs,
    },
    /// The member confirmed it.
    Created {
        /// `header.revision`.
        revision: i64,
        /// The member that confirmed it.
        #[serde(with = "json::id")]
        member: u64,
    },
    /// A response with events.
    Batch {
        /// `header.revision`.
        revision: i64,
        /// Whether more fragments of the same response follow.
        #[serde(default)]
        fragment: bool,
        /// The events.
        events: Vec<Change>,
    },
    /// A progress notification: all events up to this revision were sent.
    Progress {
        /// `header.revision`.
        revision: i64,
        /// Whether it applies to this watch or to every watch on the stream.
        scope: Scope,
    },
    /// The member cancelled the watch.
    Canceled {
        /// The compacted revision if that was the reason, else 0.
        #[serde(default)]
        compact_revision: i64,
        /// The reason that the member gave.
        #[serde(default)]
        reason: String,
    },
    /// The stream ended, or the client closed it.
    Closed {
        /// The error, if any.
        #[serde(default)]
        error: String,
    },
}

/// The request for a watch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchArgs {
    /// First key.
    #[serde(with = "json::bytes")]
    pub key: Bytes,
    /// End of the interval; empty: one key; `\0`: every key from the first.
    #[serde(with = "json::bytes", skip_serializing_if = "Bytes::is_empty")]
    pub range_end: Bytes,
    /// First revision to send, 0 for the next one.
    #[serde(skip_serializing_if = "json::is_zero")]
    pub start_revision: i64,
    /// Kinds of events to omit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub filters: Vec<Filter>,
    /// Whether events include the previous pair.
    #[serde(skip_serializing_if = "json::is_default")]
    pub prev_kv: bool,
    /// Whether to send progress notifications.
    #[serde(skip_serializing_if = "json::is_default")]
    pub progress_notify: bool,
    /// Whether a large response may be split into fragments.
    #[serde(skip_serializing_if = "json::is_default")]
    pub fragment: bool,
}

/// A kind of event to omit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Filter {
    /// No puts.
    NoPut,
    /// No deletes.
    NoDelete,
}

/// The watches that a progress notification applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    /// The watch.
    Watch,
    /// Every watch on the stream.
    Stream,
}

/// One event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Put or delete.
    #[serde(rename = "type")]
    pub kind: ChangeKind,
    /// The new pair; for a delete only key and `mod_revision`.
    pub kv: Pair,
    /// The previous pair, if requested and existing.
    #[serde(default)]
    pub prev: Option<Pair>,
}

/// Kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum ChangeKind {
    /// The key was written.
    Put,
    /// The key was deleted.
    Delete,
}

impl Change {
    /// The token that the change writes; `None` for a delete, or a value without a token.
    pub(crate) fn token(&self) -> Option<&[u8]> {
        let token = self.kv.value.token();
        (self.kind == ChangeKind::Put && !token.is_empty()).then_some(token)
    }
}
