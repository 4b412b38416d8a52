//! Programs in any language.

mod process;

pub use process::{Program, exit_code, is_terminated};
