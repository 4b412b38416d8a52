//! [`Holder`]: the subject of a certificate.

use std::path::PathBuf;

use super::layout::ADMIN;

/// The common name of all members. Names of clients have no colon.
pub const MEMBER_NAME: &str = "catena:member";

/// The user of the store that may do everything.
pub const ROOT: &str = "root";

/// The limit of a common name (RFC 5280).
const CLIENT_NAME_BYTES_MAX: usize = 64;

/// The subject of a certificate.
#[derive(Clone, Debug)]
pub enum Holder {
    /// A member with its services, at this host.
    Member(String),
    /// The user of the store with this name.
    Client(String),
    /// The server of a program, at this host.
    Server(String),
}

impl Holder {
    pub(crate) fn root() -> Self {
        Self::Client(ROOT.to_owned())
    }

    /// A client that may have a folder in `clients`.
    pub(crate) fn client(name: &str) -> Result<Self, ClientNameError> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-~".contains(c);
        let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.len() <= CLIENT_NAME_BYTES_MAX
            && name.chars().all(is_allowed);

        if !is_valid {
            return Err(ClientNameError::Invalid(name.to_owned()));
        }
        if name == ROOT {
            return Err(ClientNameError::Root);
        }
        Ok(Self::Client(name.to_owned()))
    }

    pub(crate) fn in_folder(self, folder: PathBuf) -> Keyholder {
        Keyholder {
            holder: self,
            folder,
        }
    }

    /// The name of the file with the certificate.
    pub fn certificate_file(&self) -> &'static str {
        match self {
            Self::Member(_) => "member.pem",
            Self::Client(_) => "client.pem",
            Self::Server(_) => "server.pem",
        }
    }

    /// The name of the file with the private key.
    pub fn key_file(&self) -> &'static str {
        match self {
            Self::Member(_) => "member.key",
            Self::Client(_) => "client.key",
            Self::Server(_) => "server.key",
        }
    }
}

/// The subject of a certificate, and the folder with its files.
#[derive(Clone, Debug)]
pub(crate) struct Keyholder {
    pub(crate) holder: Holder,
    pub(crate) folder: PathBuf,
}

impl Keyholder {
    pub(crate) fn certificate_path(&self) -> PathBuf {
        self.folder.join(self.holder.certificate_file())
    }

    pub(crate) fn key_path(&self) -> PathBuf {
        self.folder.join(self.holder.key_file())
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientNameError {
    #[error(
        "invalid name of a client {0:?}: expected up to {CLIENT_NAME_BYTES_MAX} ASCII letters, \
         digits, `.`, `_`, `-` and `~`, beginning with a letter or a digit"
    )]
    Invalid(String),
    #[error("the certificate of {ROOT} is in the folder {ADMIN}: choose another name")]
    Root,
}
