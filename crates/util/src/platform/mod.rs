//! What Linux and macOS tell about the machine and its processes, each in its own way.
//!
//! Linux has `/proc`. The corresponding calls of macOS need unsafe code, so its standard programs are
//! run instead. Both variants are compiled on both systems, so that tests on Linux cover them.

mod command;
mod machine;
mod ports;
mod process;
pub mod ps;

pub use machine::{boot_id, host_name};
pub use ports::{command_to_find_listener, connections_at, listen_alone, listens_on_all_addresses};
pub use process::{cpu_seconds, ignores_hangup, open_files, open_files_max};

/// Whether the program is compiled for Linux.
pub const IS_LINUX: bool = cfg!(target_os = "linux");
