//! What the folders contain, and which changes are allowed. Nothing here reads a file, a clock or
//! the network.

pub(crate) mod adopt;
pub(crate) mod edits;
pub(crate) mod hosts;
pub(crate) mod lock_out;
pub(crate) mod machine;
pub(crate) mod plan;
pub(crate) mod process;
mod program;
pub(crate) mod renewal;
pub(crate) mod secrets;
