//! Checks whether a store that keeps its guarantees can have produced a history.
//!
//! Two independent methods check the same history. [`by_revision`] relies on the revisions of the
//! store: each write has a unique one, so it only has to sort and replay. [`linearizable`] searches
//! for a legal order of the operations. If their verdicts differ, one of the methods has a bug.
//!
//! Both read the changes of each revision from the [witnesses](crate::history), and compare
//! responses with the same `model` of etcd's operations.

mod by_revision;
mod hash;
mod interval;
mod linearizable;
mod model;
mod revision_log;
mod verdict;
mod watch_log;

#[cfg(test)]
mod tests;

pub use by_revision::by_revision;
pub use linearizable::linearizable;
pub use verdict::{Guarantee, Verdict, Violation};
