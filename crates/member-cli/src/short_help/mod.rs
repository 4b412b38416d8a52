//! `-h`: what a command does, its usual flags and its examples, on one screen. `--help` has everything.
//!
//! The usual flags are those in `examples.txt`, and then as many of the command's own as fit.

mod layout;
mod select;

pub use select::{EXAMPLES, for_arguments, render, with_all_commands};
