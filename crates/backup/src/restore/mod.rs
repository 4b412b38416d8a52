//! `catena backup restore`: `inspect.rs` reads the databases, `plan.rs` decides what happens to each
//! of them, and `command.rs` does it. `revived.rs` names the access that returns.

mod command;
mod inspect;
mod plan;
mod pod;
mod refusal;
mod revived;
#[cfg(test)]
mod tests;

pub use command::{Machine, RestoreOptions, restore};
pub use pod::restore_pod;
