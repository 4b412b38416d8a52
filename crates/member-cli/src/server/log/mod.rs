//! The outputs of the log that only a member has: systemd's journal, and a rotated file.

mod backups;
mod journal;
mod outputs;
mod rotation;

pub(crate) use outputs::MemberOutputs;
pub use outputs::init_log;
pub(crate) use rotation::Rotation;
