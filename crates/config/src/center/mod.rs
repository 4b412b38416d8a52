//! The configuration centre: publishes documents to the store, for all instances or for some.
//!
//! Each publication is one transaction over the document, its metadata and its history (see the
//! table of keys below). It only succeeds if none of them has changed since they were read. For
//! example, when two programs publish version 8 at the same time, one transaction succeeds and the
//! other fails, reads version 8 and publishes version 9, or reports a conflict if it was told to
//! replace version 7. A transaction of unknown outcome can be sent again: if the first attempt
//! succeeded, the publisher finds its own publication id.
//!
//! | key | value |
//! |---|---|
//! | `/config/v1/{ns}/{app}/{doc}` | the document, byte for byte, so that every tool can read it |
//! | `/config-meta/v1/{ns}/{app}/{doc}` | version, format, author, comment and time as JSON: [`Meta`](crate::Meta) |
//! | `/config-history/v1/{ns}/{app}/{doc}/{version:020}` | metadata and content of a version |
//! | `/config-history/v1/{ns}/{app}/{doc}!deletions` | the last [`Deletion`]s as a JSON list, latest first |
//! | `/config-history/v1/{ns}/{app}/{doc}!replaced`, `…!replaced-schema` | the content without a version, or the schema, that an apply has replaced |
//! | `/config-history/v1/{ns}/{app}/!pruned/{doc}` | the last apply that has deleted the document, and the versions that it had |
//! | `/config-history/v1/{ns}/!folders/{name}` | which documents a folder has applied, and how to undo its last apply |
//! | `/config-gray/v1/{ns}/{app}/{doc}/{rule}` | a [`GrayRule`](crate::GrayRule): a document for some instances |
//! | `/config-listener/v1/{ns}/{app}/{instance}` | which versions an instance has applied; expires with its lease |
//! | `/config-schema/v1/{ns}/{app}/{doc}` | the JSON Schema of the document |

mod authors;
mod conditions;
mod config_center;
mod content_watch;
mod delete;
mod dry_run;
mod edit;
mod event_log;
#[doc(hidden)]
pub mod folder;
mod foreign;
mod gray;
mod history;
#[doc(hidden)]
pub mod invariant;
mod parsers;
mod publish;
#[doc(hidden)]
pub mod review;
pub mod schema;
mod shared_watch;
mod watch;

pub use authors::{Deletion, HistoryEntry, VerifiedAuthor};
pub use config_center::{ConfigCenter, CurrentDocument};
pub use content_watch::ContentWatch;
#[doc(hidden)]
pub use foreign::{Attributes, FOREIGN_BYTES_MAX};
pub use history::{HISTORY_AGE_MAX, HISTORY_MAX};
pub use publish::{Change, ExpectedVersion, PUBLISHED_BYTES_MAX};
pub use watch::{Event, Watch};
