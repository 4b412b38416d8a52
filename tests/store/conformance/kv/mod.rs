//! The KV service, with a file for each call.

pub(crate) mod compact;
pub(crate) mod delete;
pub(crate) mod put;
pub(crate) mod range;
pub(crate) mod range_stream;
pub(crate) mod txn;
