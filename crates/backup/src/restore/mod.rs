//! `catena backup restore`: `plan.rs` decides what happens to each database, and `command.rs` does it.

mod command;
mod plan;

pub use command::{Machine, RestoreOptions, restore};
