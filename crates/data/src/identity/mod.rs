//! Keeps the instances of a service on one database.
//!
//! Each database has a random token. Its identity is that token, followed by the file's location if
//! it is an SQLite file (`parts.rs`). The store remembers the identity of each service's database,
//! and each instance that serves holds a claim: a key that is attached to a lease (`keys.rs`). This
//! service has two instances on the database `7f3a`:
//!
//! ```text
//! /databases/v1/default/user/7f3a/694d7a11    lease 694d7a11
//! /databases/v1/default/user/7f3a/694d7a58    lease 694d7a58
//! /databases/v1/default/user/7f3a/remembered
//! ```
//!
//! Earlier releases refuse to serve if the service has a key outside of their identity, and may have
//! no rights for other prefixes. So the remembered identity is in a key's name, not in its value.
//!
//! The keys of a further shard are below those of its service, so they need no other rights. They have no
//! further slash, which makes 0.4.0 skip them: `/databases/v1/default/catena-order/shard2:c901:remembered`.
//!
//! A Kafka cluster has the identity `kafka/ID`. Earlier releases claim `kafka` for every cluster, and so
//! accept these keys.
//!
//! `claim.rs` decides whether a claim is accepted. `guard.rs` decides whether an instance serves, also
//! while the store is down. `copies.rs` finds copies of databases on servers, `progress.rs` finds earlier
//! states of SQLite files, and `other_store.rs` finds instances that use the database with another store.

mod claim;
mod copies;
mod guard;
mod keys;
mod other_store;
mod parts;
mod progress;
mod record;
mod restored;

pub use guard::{Admission, IdentityGuard};
pub use keys::{DatabaseKeys, Replacement};
pub use parts::{Identity, token_of};
pub use progress::{FileProgress, Progress};
pub use record::boot_id;
pub(crate) use record::{file_location, token};
