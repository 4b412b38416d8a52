//! Keeps the instances of a service on one database.
//!
//! Each database has a random identity (`record.rs`). An instance serves while it holds a claim for
//! that identity: a key in the store, attached to a lease (`claim.rs`). The store accepts a claim
//! only if all other claims of the service have the same identity. For example, with two instances
//! on the database `7f3a`, a third instance on another database is refused:
//!
//! ```text
//! /databases/v1/default/user/7f3a/694d7a11    lease 694d7a11
//! /databases/v1/default/user/7f3a/694d7a58    lease 694d7a58
//! ```
//!
//! The claims end with their instances, so a service whose instances have all stopped may start on
//! any database. `guard.rs` decides whether an instance serves, also while the store is down.

mod claim;
mod guard;
mod record;

pub use guard::{Admission, IdentityGuard};
