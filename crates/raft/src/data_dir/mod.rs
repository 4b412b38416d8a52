//! The data directory of a member.
//!
//! ```text
//! <data-dir>/member/identity     cluster id, member id, incarnation, format
//! <data-dir>/member/wal/         the log
//! <data-dir>/member/snap/        the engine with the applied state
//! <data-dir>/member/peers        incarnations of the other members
//! <data-dir>/member/wal-dir      the path of the log, if it is elsewhere
//! <data-dir>/member/forced       `--force-new-cluster` has no effect at the next start
//! <data-dir>/member/restored     the directory was created from a snapshot file
//! <data-dir>/member/terms        the terms of the applied entries
//! <data-dir>/member/rollback     the vote floor after a return with an earlier state of the disk
//! <data-dir>/member/diverged     why the member must not start with this data
//! ```

pub(crate) mod checks;
pub(crate) mod force_new_cluster;
pub mod founding;
pub mod identity;
mod paths;
pub mod restore;
pub(crate) mod small_file;
pub mod wal_dir;

pub(crate) use paths::DataDirPaths;
