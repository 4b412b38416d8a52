//! Internal: printing, tables, password prompts and the [`arguments`] of command line programs.

pub mod arguments;
mod hidden_input;
mod output;
mod program;
mod suggestions;
mod table;

pub use hidden_input::HiddenInput;
pub use output::{lost_output, print, print_content, print_to_reader, print_to_stderr};
pub use program::{PROGRAM, ProgramName};
pub use suggestions::with_right_suggestion;
pub use table::{Table, humanized};
