//! The sender of a request.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The sender of a request, as verified by the member that received it.
///
/// The order of the variants is their encoding in the log. Release e09f6dc writes `Anonymous` only,
/// and members use the other variants only after a user or a role has been added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    /// A client without credentials, or any sender while authentication is not in use.
    #[default]
    Anonymous,
    /// A client with a signed token. As in etcd, the token gives access to keys only until the next
    /// change of any user or role.
    Signed(AuthInfo),
    /// A client with a simple token. It is valid until its user is deleted or gets a new password.
    Session(AuthInfo),
    /// A client whose certificate has this common name.
    Certificate(Arc<str>),
    /// A member, or a service in the process of a member. It may do everything.
    Member,
}

/// A user who has logged in, as in etcd's `AuthInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthInfo {
    /// User name.
    pub user: Arc<str>,
    /// The auth revision at which the password was checked.
    pub auth_revision: u64,
}

impl Identity {
    /// The name of the user, if there is one.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::Signed(info) | Self::Session(info) => Some(&info.user),
            Self::Certificate(name) => Some(name),
            Self::Anonymous | Self::Member => None,
        }
    }

    /// The identity for checking a stream that is already open. Changes of other users and of roles
    /// do not end the stream, as long as its user keeps the right.
    #[must_use]
    pub fn for_open_stream(self) -> Self {
        match self {
            Self::Signed(info) => Self::Session(info),
            other => other,
        }
    }
}
