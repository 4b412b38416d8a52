//! Invariants of the members' internal state, which clients do not see.
//!
//! Observers in every member report each vote and each applied entry immediately.
//! [`Invariants::check`] compares the members and their disks between two steps of the simulation.
//! Nothing here waits or reads a clock, so the checks do not change the run. The numbers are used
//! in failure messages:
//!
//! - 1: a term has at most one leader.
//! - 2: a member votes once in a term, even across crashes, and its vote is durable before it is
//!   sent.
//! - 3, 4: entries with equal index and term are equal, and so are all entries before them; a
//!   leader never overwrites its own entries.
//! - 5: a leader has all entries that were committed before its term.
//! - 6, 12: an applied entry is durable on a quorum of the configuration that committed it. Checked
//!   between steps and after responses.
//! - 7, 14: an index has the same entry and the same revision on all members.
//! - 8, 9: term, applied index and purged index never decrease, on disk not even across crashes;
//!   purged entries are applied and durable in the engine.
//! - 10: members with the same applied index have the same hash, leases and members.
//! - 11: an entry that is durable in the engine is durable in the log, or purged from it.
//! - 17: only one member per term counts down the leases.
//! - 18: the compacted revision never decreases.
//! - 19, 20: consecutive configurations differ by one voter, so their quorums intersect; removed
//!   members do not vote.
//! - 21: the queued events of a watch stream and the recent events stay below their limits.
//! - 22: no task, call, watch or stream outlives its process for long.
//! - 23: the put of a user takes effect if, and only if, a model of access control permits it at its
//!   position in the log. So no put is applied after its permission was revoked.
//! - 24: users, roles, tokens and decisions of a member are those of the model: after each change,
//!   each start and each snapshot.
//!
//! A member checks the rest of invariant 11 itself when it starts, which happens after every crash.
//! Here, its log must be readable from the disk at any moment. 13, 15 and 16 are checked from the
//! history of the clients. The other queues of invariant 21 are bounded by their types.

mod access;
mod checks;
mod disks;
mod entries;
mod observer;
mod states;
mod tasks;
mod votes;

pub(crate) use checks::Invariants;
