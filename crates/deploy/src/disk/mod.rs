//! Reads and writes the directory of a cluster.

pub(crate) mod authority;
pub(crate) mod checks;
pub(crate) mod description;
pub(crate) mod directory;
pub(crate) mod files;
pub(crate) mod folders;
mod generated;
pub(crate) mod issued_keys;
pub(crate) mod renewals;
pub(crate) mod variables;
