//! [`CannotHeal`]: why a member gives up.

use std::path::PathBuf;

use catena_raft::PlaceError;
use catena_terminal::{PROGRAM, humanized};

use super::diagnosis::REPLACEMENTS_MAX;
use crate::server::shell_quoted;

/// A state in which waiting cannot help. Each message tells the administrator what to do.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CannotHeal {
    #[error(
        "{dir} has {} free, and the member needs {}: free some space",
        humanized(*.free),
        humanized(*.needed)
    )]
    NoSpace {
        dir: PathBuf,
        free: u64,
        needed: u64,
    },

    #[error(
        "this member has healed {REPLACEMENTS_MAX} times within a day: check its disk and its \
         memory, then run `rm {}`",
        shell_quoted(.history)
    )]
    TooOften { history: PathBuf },

    #[error(
        "this member has no data, but a running cluster calls it: list all members in \
         --initial-cluster, and start it again to heal"
    )]
    ClusterHasGrown,

    #[error(
        "this member has no usable data, and knows no other member: if the cluster has others, \
         list all members in --initial-cluster; otherwise restore a backup or a \
         snapshot{start_anew}"
    )]
    NoOtherMember { start_anew: String },

    #[error(
        "{}, and a removed member does not heal. To add it, run `{PROGRAM} etcdctl member add \
         {name} --peer-urls={}`, or in a cluster from `catena cluster init`, \
         `catena cluster replace HOST`",
        PlaceError::NotListed,
        .peer_urls.join(",")
    )]
    Removed {
        name: String,
        peer_urls: Vec<String>,
    },

    #[error("{}: check --data-dir and --wal-dir", PlaceError::ForeignFiles)]
    ForeignFiles,

    #[error(
        "{}, so it cannot heal: add that host to the certificate",
        PlaceError::ForeignCertificate
    )]
    ForeignCertificate,
}
