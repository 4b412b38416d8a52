//! Programs in any language: how they are described, and their processes.
//!
//! A [`Description`] has the same keys in a [`Project`] and in the scaler's commands, and each key that
//! `catena register` needs is one of its flags.

mod calls;
mod description;
mod process;
mod project;

pub use calls::{Calls, variables_of};
pub use description::{Description, Fault, SettingsFormat};
pub use process::{Program, exit_code, is_terminated};
pub use project::Project;
