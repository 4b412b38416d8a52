//! The errors of this crate, and how its background tasks log them.

use std::{io, path::PathBuf};

use catena_util::error_chain;

use crate::RELEASED;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Why a step of a renewal or of a lock-out has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the store has failed.
    #[error(transparent)]
    Store(#[from] catena_client::Error),
    /// A holder cannot get the successors of its certificate.
    #[error("cannot read {RELEASED} in the store")]
    ReadReleased(#[source] catena_client::Error),

    /// The file of a certificate or of a key is unusable.
    #[error(transparent)]
    Pem(#[from] catena_tls::FileError),
    /// A file with renewals cannot be read.
    #[error("cannot read {0}")]
    Read(PathBuf, #[source] io::Error),
    /// A file cannot be written.
    #[error("cannot write {0}")]
    Write(PathBuf, #[source] io::Error),
    /// A later renewal could not replace this certificate.
    #[error("a renewal must be able to write {0}")]
    NotWritable(PathBuf, #[source] io::Error),
    /// The task that writes a file has not finished.
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),

    /// A line of renewals cannot be parsed. Lines count from 1.
    #[error("line {0} is damaged")]
    DamagedLine(usize),
    /// A file with renewals cannot be parsed.
    #[error("cannot read {0}")]
    DamagedFile(PathBuf, #[source] Box<Self>),
    /// The machine cannot read the renewals that it has saved.
    #[error(
        "{}: copy the file `renewals` from the administrator's folder for this machine again, \
         and then delete the damaged file",
        error_chain(.0)
    )]
    SavedState(Box<Self>),

    /// A message gets no nonce.
    #[error("the system has no random numbers")]
    NoRandomness,
    /// The cipher refuses a message.
    #[error("the message is too long")]
    MessageTooLong,
    /// The cipher gets no key.
    #[error("cannot derive a key")]
    KeyDerivation,
}

impl Error {
    /// Other checks report a store that does not work.
    pub(crate) fn is_of_store(&self) -> bool {
        matches!(self, Self::Store(_) | Self::ReadReleased(_))
    }
}

/// Logs a failure, unless the previous attempt has failed too.
pub(crate) fn log_first_failure(result: &Result<()>, was_failing: &mut bool) {
    if let Err(error) = result
        && !*was_failing
    {
        tracing::warn!(
            error = error_chain(error),
            "cannot renew certificates; trying again"
        );
    }
    *was_failing = result.is_err();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_follows_the_causes() {
        let damage = Error::DamagedFile("saved".into(), Box::new(Error::DamagedLine(3)));

        assert_eq!(
            error_chain(&Error::SavedState(Box::new(damage))),
            "cannot read saved: line 3 is damaged: copy the file `renewals` from the \
             administrator's folder for this machine again, and then delete the damaged file"
        );
    }
}
