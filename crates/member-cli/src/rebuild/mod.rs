//! `catena rebuild`: replaces a member whose data is corrupt or lost by an empty member with the same
//! URLs, which then receives the data from the others.
//!
//! ```text
//! save the URLs ─► remove the member ─► wait until it exits ─► add it again ─► clear its alarm ─► move its files aside
//! ```
//!
//! The member gets a new id, because it forgets its votes with its log. The new directory has the
//! identity with this id, so the member starts with its old flags. After a failure in any step, the
//! same command continues the work.

mod cluster;
mod command;
mod decide;
mod directory;

pub(crate) use cluster::refusal_of_credentials;
pub(crate) use command::{CREDENTIALS_ADVICE, command_line};
pub use command::{RebuildOptions, run};
pub(crate) use directory::{LOCK, move_log_aside, move_member_aside};
pub use directory::{create_with_owner_of_parent, unused_path};
