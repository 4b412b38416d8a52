//! The crate's errors, by what the caller can do about them.

use crate::{Ulid, layout::PREFIX, model::LENIENT};

/// A result with this crate's [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a registration or a discovery request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The name contains characters that are not allowed, or is empty or too long.
    #[error("{}", bad_name(what, name))]
    BadName {
        /// What the name is for: `service`, `called service`, `instance` or `namespace`.
        what: &'static str,
        /// The rejected name, truncated.
        name: String,
    },
    /// The endpoint is not of the form `scheme://host:port`.
    #[error("invalid endpoint {0:?}: use scheme://host:port with http, https, grpc or grpcs")]
    BadEndpoint(String),
    /// The instance cannot be registered as it is.
    #[error("cannot register instance {id:?} of service {service:?}: {reason}")]
    BadInstance {
        /// The service.
        service: String,
        /// The instance.
        id: String,
        /// What is wrong with the instance.
        reason: String,
    },
    /// Another process has registered the same instance id.
    #[error(
        "instance {id:?} of service {service:?} is already registered by another process, key \
         {key:?}"
    )]
    Conflict {
        /// The service.
        service: String,
        /// The instance.
        id: String,
        /// The key that the other process holds.
        key: String,
        /// The other process's epoch, if the key's layout stores one.
        holder_epoch: Option<Ulid>,
    },
    /// A limit of this process is exceeded.
    #[error("too many {what}: {actual}, the limit is {limit}")]
    TooMany {
        /// What is limited.
        what: &'static str,
        /// The number that was requested.
        actual: usize,
        /// The limit.
        limit: usize,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] catena_client::Error),
    /// The cache file of discovery cannot be used.
    #[error("cannot use cache file {path:?}: {reason}")]
    CacheFile {
        /// The file's path.
        path: String,
        /// Why it cannot be used.
        reason: String,
    },
    /// The registry or the registration is closed.
    #[error("the registry is closed")]
    Closed,
}

fn bad_name(what: &str, name: &str) -> String {
    match what {
        PREFIX => format!(
            "cannot use the prefix {name:?}: there can be 8 prefixes such as /shop/, of up to 256 \
             bytes and without wildcards; /services/ and /microservices/ are always read"
        ),
        LENIENT => format!(
            "invalid service name {name:?}: use 1 to 128 bytes of letters, digits, '-', '.', '_' \
             and single '/', with a letter or digit last"
        ),
        _ => format!(
            "invalid {what} name {name:?}: use 1 to 128 characters of a-z, 0-9, '-', '.' and '_', \
             with a letter or digit first and last"
        ),
    }
}

impl Error {
    /// The error's stable identifier, for programs and for API responses.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::BadName { .. } => "BAD_NAME",
            Self::BadEndpoint(_) => "BAD_ENDPOINT",
            Self::BadInstance { .. } => "BAD_INSTANCE",
            Self::Conflict { .. } => "REGISTRATION_CONFLICT",
            Self::TooMany { .. } => "TOO_MANY",
            Self::Store(error) if error.is_transient() => "STORE_UNAVAILABLE",
            Self::Store(_) => "STORE_ERROR",
            Self::CacheFile { .. } => "CACHE_FILE",
            Self::Closed => "REGISTRY_CLOSED",
        }
    }
}
