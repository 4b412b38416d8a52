//! Elections among the instances of a built-in service.
//!
//! | type | keys in the store | suits |
//! |---|---|---|
//! | [`Candidate`] | one for each instance, as in etcd's election | a controller whose writes must fail when it no longer leads |
//! | [`LeaderLock`] | one, with the lease of the leader | a periodic job that asks in each round, and never waits |
//!
//! The two do not exclude each other, so a service cannot switch between them in a rolling upgrade.

mod candidate;
mod leader_lock;

pub use candidate::{Candidate, Role};
pub use leader_lock::{Bid, LeaderLock, Lease};
