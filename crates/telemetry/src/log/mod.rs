//! Log lines in etcd's format.
//!
//! etcd writes one JSON object per line, with zap's production encoder: `level`, `ts` with six
//! decimals, `caller` as directory and file, `msg`, and then the fields of the event. Field names
//! have dashes where Rust's have underscores. [`Format::Console`] is zap's other encoder: the same
//! parts separated by tabs, with the fields as JSON.
//! A line within a request or a message also has `trace-id` and `service`.
//!
//! Libraries such as those for HTTP and Raft do not know which events are normal in a cluster, for
//! example that a peer is restarted. So only their warnings and errors are written, both at level
//! warn, and at most once in ten seconds for each source line. An error line therefore always comes
//! from Catena, or from the program that uses it, and means that an operator must act.

mod config;
mod line;
mod sampling;
mod subscriber;

pub use config::{Format, LogConfig, LogError, Output};
pub(crate) use line::is_library;
pub use line::timestamp;
#[doc(hidden)]
pub use sampling::skips_repetition;
pub use subscriber::{LevelControl, LineWriter, init, init_with_writers};
