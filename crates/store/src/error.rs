//! Errors of the state machine.

use std::path::PathBuf;

use bytes::Bytes;

use crate::{AuthError, backend::Bucket};

/// Why a request is refused. All of these errors are deterministic: every member gets the same
/// error for the same log entry, and returns it to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A request without a key.
    #[error("key is not provided")]
    EmptyKey,
    /// `ignore_value` or `ignore_lease` on a key that does not exist, or a transaction with an
    /// operation that is not set.
    #[error("key not found")]
    KeyNotFound,
    /// `ignore_value` with a value.
    #[error("value is provided")]
    ValueProvided,
    /// `ignore_lease` with a lease.
    #[error("lease is provided")]
    LeaseProvided,
    /// A transaction has more operations than allowed, or is nested too deeply.
    #[error("too many operations in txn request")]
    TooManyOps,
    /// One branch of a transaction writes a key twice.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// Unknown sort order or target.
    #[error("invalid sort option")]
    InvalidSortOption,
    /// The requested revision has been compacted.
    #[error("required revision has been compacted")]
    Compacted,
    /// The requested revision does not exist yet.
    #[error("required revision is a future revision")]
    FutureRevision,
    /// There is no lease with this id.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// There is a lease with this id already.
    #[error("lease already exists")]
    LeaseExists,
    /// The time to live is above the maximum.
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    /// The alarm NOSPACE is active.
    #[error("database space exceeded")]
    NoSpace,
    /// The alarm CORRUPT is active.
    #[error("corrupt cluster")]
    Corrupt,
    /// There is no member with this id, or it was removed.
    #[error("member not found")]
    MemberNotFound,
    /// There is a member with this id already, or the cluster is bootstrapped already.
    #[error("member ID already exist")]
    MemberExists,
    /// A peer URL belongs to another member.
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    /// The member to promote is not a learner.
    #[error("can only promote a learner member")]
    NotLearner,
    /// A streamed range requests another order than the default one.
    #[error("RangeStream does not support custom sort orders")]
    StreamSort,
    /// A streamed range has revision filters.
    #[error("RangeStream does not support revision filters")]
    StreamFilter,
    /// The request is not permitted, or users and roles cannot be changed in this way.
    #[error(transparent)]
    Auth(#[from] AuthError),
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The request is invalid. The client gets this error.
    #[error(transparent)]
    Refused(#[from] Error),
    /// The member cannot read its state and must stop.
    #[error(transparent)]
    Fatal(#[from] Fatal),
}

/// An error after which the member must stop, because its state cannot be trusted or stored any
/// more.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// The storage engine failed.
    #[error("storage engine: {0}")]
    Engine(String),
    /// A file is damaged.
    #[error("{path} is damaged: {what}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong and, if the file can be repaired by hand, how.
        what: String,
    },
    /// Another process has the files open.
    #[error("{path} is in use by another process")]
    Locked {
        /// The file, or the directory.
        path: PathBuf,
    },
    /// The files have a format that this version cannot read.
    #[error("{path} has format {found}, this version reads format {known}")]
    Format {
        /// The file that contains the format number.
        path: PathBuf,
        /// The format of the file.
        found: u32,
        /// The format that this version reads.
        known: u32,
    },
    /// The key index refers to a record that is not in the engine.
    #[error("the storage engine has lost the record of revision {main}.{sub}")]
    MissingRecord {
        /// The main revision.
        main: i64,
        /// The sub-revision.
        sub: i64,
    },
    /// A record in the engine cannot be decoded.
    #[error("invalid record in bucket {bucket}: {error}")]
    Record {
        /// The bucket.
        bucket: &'static str,
        /// What is wrong.
        error: crate::codec::DecodeError,
    },
    /// A key in the engine has an unexpected form.
    #[error("invalid key {key:?} in bucket {bucket}")]
    Key {
        /// The bucket.
        bucket: &'static str,
        /// The key.
        key: Bytes,
    },
    /// The value of a key in the engine has an unexpected form.
    #[error("invalid value of key {key:?} in bucket {bucket}")]
    Value {
        /// The bucket.
        bucket: &'static str,
        /// The key.
        key: Bytes,
    },
    /// The entry is not newer than the last applied one.
    #[error("entry {index} is not newer than the last applied entry {applied}")]
    Order {
        /// Index of the entry.
        index: u64,
        /// Index of the last applied entry.
        applied: u64,
    },
    /// File access failed.
    #[error("{path}: {error}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's error.
        error: std::io::Error,
    },
}

impl Fatal {
    /// The error for a malformed key.
    pub(crate) fn key(bucket: Bucket, key: &[u8]) -> Self {
        Fatal::Key {
            bucket: bucket.name(),
            key: Bytes::copy_from_slice(key),
        }
    }

    /// The error for a malformed value.
    pub(crate) fn value(bucket: Bucket, key: &[u8]) -> Self {
        Fatal::Value {
            bucket: bucket.name(),
            key: Bytes::copy_from_slice(key),
        }
    }

    /// The error for a record that cannot be decoded.
    pub(crate) fn record(bucket: Bucket, error: impl Into<crate::codec::DecodeError>) -> Self {
        Fatal::Record {
            bucket: bucket.name(),
            error: error.into(),
        }
    }
}
