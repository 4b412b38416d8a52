//! `catena backup restore`: `inspect.rs` reads the databases, `plan.rs` decides what happens to each
//! of them, and `command.rs` does it.

mod command;
mod inspect;
mod plan;
mod pod;
mod refusal;
#[cfg(test)]
mod tests;

pub use command::{Machine, RestoreOptions, restore};
pub use pod::restore_pod;
