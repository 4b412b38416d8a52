//! `catena backup recover`: brings back some keys, or one document, in a running store.
//!
//! | module | contents |
//! |---|---|
//! | `keys` | compares the keys of a backup with those of the store |
//! | `history`, `undo` | read what some revisions have changed, and reverse it |
//! | `changes` | shows and makes the changes that either has found |
//! | `whole` | lets a service keep its keys consistent |
//! | `document` | publishes an earlier document |

mod changes;
mod command;
mod document;
mod history;
mod keys;
mod undo;
mod whole;

pub use command::{RecoverOptions, recover};
