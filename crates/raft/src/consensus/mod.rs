//! Consensus: openraft behind a trait without type parameters.
//!
//! - [`Consensus`] is what the rest of the crate uses;
//! - [`OpenraftAdapter`] implements it on openraft;
//! - `rpc_handler` answers the Raft messages of other members, and `leader_check` compares those of a
//!   leader with this member's history.

mod adapter;
mod interface;
mod leader_check;
mod rpc_handler;

pub(crate) use adapter::OpenraftAdapter;
pub(crate) use interface::{ChangeOutcome, Configuration, Consensus, ReadIndexError, WriteOutcome};
