//! Recovery of a member that cannot start or continue: damaged or missing files, the data directory
//! of another member, cluster or newer version, a full disk, a data directory in use.
//!
//! Each case damages one member, reads the final error in its log, runs the commands that the
//! message recommends exactly as printed, and then checks that the cluster has recovered: every
//! member is ready, all have the same hash, and every acknowledged write is present.

mod advice;
pub(crate) mod corruption;
pub(crate) mod directory;
pub(crate) mod files;
pub(crate) mod healing;
pub(crate) mod log_directory;
pub(crate) mod lost_quorum;
mod recovery;
pub(crate) mod restore;
pub(crate) mod rollback;
mod tmpfs;
pub(crate) mod wiped;
