//! Clusters of real processes: bootstrap, membership changes, failures, backup and restore.

pub(crate) mod failure;
pub(crate) mod kill;
pub(crate) mod membership;
pub(crate) mod migration;
pub(crate) mod migration_mistakes;
pub(crate) mod snapshot;
pub(crate) mod upgrade;
