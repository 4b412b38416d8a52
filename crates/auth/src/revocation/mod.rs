//! Revoked tokens, which all processes share through the store.
//!
//! A revocation is a key below `/auth/v1/{namespace}/revoked/`, with a lease that ends after the
//! token has expired. Every process watches these keys. As soon as the event arrives, the process
//! refuses the token, and ends the streams that were opened with it. While the store cannot be
//! reached, the known revocations stay in effect. A process that starts in this time takes them from its
//! cache file, or from a member without a quorum. If it has neither, it cannot check tokens yet.
//!
//! The revocation of a token or a session applies to all tokens with its id. That of an account or a
//! subject applies only to the earlier ones: see `subject.rs`.
//!
//! A process forgets a revocation only when the key is gone and the time in its value has passed. If the
//! store loses the key earlier, through a deletion or a restore, the process writes it back. Otherwise,
//! new processes would accept the token, and new tokens would get a generation that is revoked.
//!
//! | file | content |
//! |---|---|
//! | `stamp.rs` | how a revocation names its tokens |
//! | `store.rs`, `subject.rs` | the keys in the store |
//! | `watcher.rs`, `revoked_ids.rs` | the copy in memory, which requests are checked against |
//! | `write_back.rs` | how lost keys return to the store |
//! | `open_streams.rs`, `revocable_response.rs` | how open streams end |
//! | `revocations.rs` | [`Revocations`], which joins these parts for one process |

mod open_streams;
mod revocable_response;
mod revocations;
mod revoked_ids;
mod stamp;
mod store;
mod subject;
mod watcher;
mod write_back;

pub(crate) use revocable_response::end_when_revoked;
pub(crate) use revocations::Revocations;
pub(crate) use revoked_ids::RevokedIds;
pub(crate) use stamp::{RevocableToken, RevocationId, Stamp, TokenGenerations};
pub(crate) use store::{Revocation, grant, prefix, put};
pub(crate) use subject::{ATTEMPTS_MAX, SubjectRevocation, contention};
