//! Whose keys `lock-out` and `rekey` may block.

use std::path::{Path, PathBuf};

use crate::model::{
    description::Description,
    holder::{ClientNameError, Holder},
    host::HostError,
    layout::{ADMIN, CLIENTS, DESCRIPTION_FILE, PROGRAMS, machine_folder},
};

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Machine,
    Program,
    Client,
    Root,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    LockOut,
    /// Also issues new keys.
    Rekey,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum LockOutError {
    #[error("first set auto-renew = true in {DESCRIPTION_FILE}, and run `catena cluster update`")]
    NoRenewal,
    #[error("nobody could administer the cluster: use `catena cluster rekey root`")]
    NoAdministrator,
    #[error("root takes no name")]
    RootWithName,
    #[error("invalid name {0:?}")]
    InvalidName(String),
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    Client(#[from] ClientNameError),
    #[error("it has fewer than three machines")]
    TooFewMachines,
    #[error("no answer from {}", .0.join(", "))]
    NoQuorum(Vec<String>),
}

type Result<T> = std::result::Result<T, LockOutError>;

pub(crate) fn check_is_allowed(
    description: &Description,
    action: Action,
    kind: Kind,
) -> Result<()> {
    if !description.renews() {
        return Err(LockOutError::NoRenewal);
    }
    if action == Action::LockOut && kind == Kind::Root {
        return Err(LockOutError::NoAdministrator);
    }
    Ok(())
}

/// The folder below which the owner has all its keys.
pub(crate) fn folder(root: &Path, kind: Kind, name: &str) -> Result<PathBuf> {
    match kind {
        Kind::Root if name.is_empty() => Ok(root.join(ADMIN)),
        Kind::Root => Err(LockOutError::RootWithName),
        _ if name.is_empty() || name.starts_with(['.', '/']) => {
            Err(LockOutError::InvalidName(name.to_owned()))
        }
        Kind::Machine => Ok(machine_folder(root, &name.parse()?)),
        Kind::Program => Ok(root.join(PROGRAMS).join(name)),
        Kind::Client => {
            Holder::client(name)?;
            Ok(root.join(CLIENTS).join(name))
        }
    }
}

/// Fails unless the `others`, less the `silent` machines among them, are a quorum. The machine that
/// is locked out still counts as a member.
pub(crate) fn check_quorum(others: usize, silent: &[String]) -> Result<()> {
    let members = others + 1;
    let quorum = members / 2 + 1;

    if others < quorum {
        return Err(LockOutError::TooFewMachines);
    }
    if others - silent.len() < quorum {
        return Err(LockOutError::NoQuorum(silent.to_vec()));
    }
    Ok(())
}
