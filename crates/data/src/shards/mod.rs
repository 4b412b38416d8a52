//! Spreads the rows of a service over several databases, by user.
//!
//! A user is hashed to one of 1,024 buckets, and each bucket belongs to one shard. Each shard lists
//! its own buckets in its table `catena_shard`, so the list cannot disagree with the data. A
//! transaction reads the list under a shared lock. So a process with an outdated map cannot write
//! to the wrong shard.
//!
//! A bucket moves in three commits. Each of them can be repeated, by any process:
//!
//! | commit | source | target | writes of the bucket |
//! |---|---|---|---|
//! | 1: the source marks the bucket, and then empties its outbox | leaving | absent | wait |
//! | 2: the target copies the rows | leaving | owned | go to the target |
//! | 3: the source deletes the rows | absent | owned | go to the target |
//!
//! Shards fail independently. `guard.rs` starts a task for each (`monitor.rs`), whose findings decide
//! which statements may run (`gate.rs`). `loss.rs` gives up a shard.

mod availability;
mod bucket;
mod gate;
mod guard;
mod lists;
mod loss;
mod monitor;
mod opener;
#[expect(clippy::module_inception, reason = "a file is named after its type")]
mod shards;
mod transfer;

pub use bucket::Bucket;
pub(crate) use gate::Gate;
pub use guard::ShardGuard;
pub use lists::Coverage;
pub use shards::{BUCKET_MOVING, Shards};
