//! Disks that lose power, networks, and system calls that are delayed or fail.
//!
//! Each resource belongs to a value that removes it when dropped, also after a panic; [`leaked`]
//! checks that nothing is left. Two scripts in `tests/store/robustness/tools` create mounts and namespaces. They can also
//! be run by hand.

mod cleanup;
mod command;
mod disk;
mod names;
mod network;
mod requirements;
mod syscalls;

pub use cleanup::{leaked, remove_stale};
pub use disk::Disk;
pub use names::work_dir;
pub use network::Network;
pub use requirements::missing;
pub use syscalls::SyscallInjection;
