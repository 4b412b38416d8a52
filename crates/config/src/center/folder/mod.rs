//! Applies a folder of documents in one transaction. Internal: this interface can change in any release.
//!
//! [`ConfigCenter::plan`](super::ConfigCenter::plan) compares the folder with the store, and checks the
//! differences like any other publication. [`ConfigCenter::commit`](super::ConfigCenter::commit) stores them.
//!
//! Each folder has a name, and a *record* in the store, which the same transaction writes. The record lists the
//! documents that the folder *owns*, because it has applied them. Only these are pruned, and no other folder
//! changes them unasked. The record also says what the last apply has replaced, so that it can be undone.
//!
//! For example, the folder `shop` has applied `gateway/shop.yaml`, and somebody edits that document in the
//! console. The folder still owns the document, so its next apply replaces the edit. An apply of the folder
//! `blog` with other content for that document is refused.
//!
//! | module | contents |
//! |---|---|
//! | `apply` | the request and its errors |
//! | `record` | the records, and the owners of documents |
//! | `state` | reads the documents and the records at one revision |
//! | `compare` | the edits that bring the store to the files |
//! | `undo` | the edits that revert the last apply |
//! | `plan` | checks the edits, and adds the records |
//! | `transaction` | fits them into the limits of one transaction |
//! | `commit` | sends the transaction, and finds out who was faster |

mod apply;
mod commit;
mod compare;
mod empty_store;
mod plan;
mod record;
mod state;
mod transaction;
mod undo;

pub use apply::{Apply, ApplyError, Files, FolderDocument, Goal};
pub use empty_store::EmptyStore;
pub use plan::{Plan, PlannedChange, Replacement};
pub use record::records_prefix;
