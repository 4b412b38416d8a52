//! [`FakeStore`]: a store in memory, for tests with paused time or injected faults.
//!
//! It has revisions, transactions, leases and watches, and panics on a request that it does not
//! support. Unlike a member, it has no size limits and no progress notifications, and its leases
//! expire only when the store is accessed.
//!
//! `crates/server/tests/member/fake_store.rs` compares its responses with those of a member. Extend
//! that test when you add a feature.

mod content;
mod kv;
mod store;
mod watch;

pub use content::Content;
pub use store::{Availability, FakeStore, Read};
