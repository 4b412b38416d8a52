//! The configuration as a tree of JSON values, and the operations on it.
//!
//! A path has dots between its keys, as in `server.http.port`; a number selects an item of a list.
//! The last key of a path may itself contain dots, such as `motd.txt`.

mod deserialize;
mod deserialize_error;
mod diff;
mod merge;
mod path;
mod placeholders;

pub(crate) use deserialize::{get, get_merged, parse_float};
pub use diff::Difference;
pub(crate) use diff::differences;
pub(crate) use merge::{is_merged, merge};
pub(crate) use path::{ancestors, join, kind, lookup};
pub(crate) use placeholders::{UNKNOWN, resolve, resolve_known, unresolved_keys};
