//! Applying changes: all or nothing.
//!
//! An update of a source becomes effective in two phases, so that a configuration is always one
//! that every reader has accepted:
//!
//! 1. **Prepare.** Parse the documents, merge the layers, resolve placeholders, then deserialize
//!    and check each watched value. An error at any step rejects the update, and nothing changes.
//! 2. **Commit.** Swap the tree and all watched values, then notify the observers.
//!
//! ```text
//! update ──► latest documents ──prepare──► ok ─────► commit, notify observers
//!                                 └─► error: prepare only the documents that just changed,
//!                                            together with those in effect
//!                                       ├─► ok ────► commit, notify observers
//!                                       └─► error ─► reject the changed documents
//! ```
//!
//! Example: `user/main` version 2 refers to `${rate}`, which no document defines. It is rejected
//! and version 1 stays in effect, while other documents still change. When `_shared/base` defines
//! `rate` later, `user/main` version 2 is applied, because each update first tries the latest
//! versions of all documents together.
//!
//! A process that starts while a stored document is invalid uses the last valid version from the
//! document's history: see `selection.rs`. The documents of one apply are never separated: see
//! `ties.rs`.

mod applier;
mod fallbacks;
mod plain_text;
mod reader;
mod report;
mod selection;
mod snapshot;
#[cfg(test)]
mod tests;
mod ties;
mod updater;
pub(crate) mod watched_value;

pub(crate) use applier::{Applier, Startup};
pub(crate) use fallbacks::Fallbacks;
pub(crate) use reader::Warning;
pub use reader::{Parser, Reader};
pub use report::{DocumentState, Outcome, Report};
pub(crate) use snapshot::Snapshot;
pub(crate) use updater::Updater;
pub use watched_value::{InvalidValue, Subscription, WatchedValue};
