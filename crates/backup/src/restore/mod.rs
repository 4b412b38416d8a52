//! `catena backup restore`: `plan.rs` decides what happens to each database, and `command.rs` does it.

mod command;
mod plan;
mod pod;

pub use command::{Machine, RestoreOptions, restore};
pub use pod::restore_pod;
