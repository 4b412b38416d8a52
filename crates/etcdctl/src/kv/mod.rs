//! Commands for keys and leases.

mod compaction;
mod del;
mod get;
mod lease;
mod put;
mod responses;
mod txn;
mod txn_script;
mod watch;

use std::{ffi::OsStr, os::unix::ffi::OsStrExt};

use bytes::Bytes;
use catena_client::request;

pub(super) use self::{
    compaction::CompactionCommand,
    del::DelCommand,
    get::{GetCommand, is_serializable},
    lease::LeaseCommand,
    put::PutCommand,
    txn::TxnCommand,
    watch::WatchCommand,
};
use super::failure::Failure;

/// A key or a value, which is bytes rather than text.
pub(super) fn data(argument: &OsStr) -> Bytes {
    Bytes::copy_from_slice(argument.as_bytes())
}

/// How the arguments of a command select keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Selection {
    /// One key, or those from the first argument to before the second.
    Range,
    /// All keys with a prefix.
    Prefix,
    /// All keys from the given one on.
    FromKey,
}

impl Selection {
    fn new(prefix: bool, from_key: bool) -> Result<Self, Failure> {
        match (prefix, from_key) {
            (true, true) => Err(Failure::arguments(
                "`--prefix` and `--from-key` cannot be set at the same time, choose one",
            )),
            (true, false) => Ok(Self::Prefix),
            (false, true) => Ok(Self::FromKey),
            (false, false) => Ok(Self::Range),
        }
    }

    /// The first key, and the end of the range as in etcd's API.
    fn interval(self, key: &OsStr, range_end: Option<&OsStr>) -> Result<(Bytes, Bytes), Failure> {
        let key = data(key);
        match (self, range_end) {
            (Self::Range, end) => Ok((key, end.map(data).unwrap_or_default())),
            (_, Some(_)) => Err(Failure::arguments(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            )),
            (Self::Prefix, None) => {
                let range = request::get_prefix(key);
                Ok((range.key, range.range_end))
            }
            (Self::FromKey, None) => {
                let no_limit = Bytes::from_static(b"\0");
                // The store rejects an empty key.
                let key = if key.is_empty() {
                    no_limit.clone()
                } else {
                    key
                };
                Ok((key, no_limit))
            }
        }
    }
}
