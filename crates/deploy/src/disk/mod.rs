//! Reads and writes the directory of a cluster.

pub(crate) mod adopt;
pub(crate) mod authority;
pub(crate) mod directory;
pub(crate) mod files;
pub(crate) mod generated;
pub(crate) mod issued_keys;
pub(crate) mod renewals;
