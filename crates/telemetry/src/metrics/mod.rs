//! The metrics of a member, or of the services in a process.
//!
//! A process can contain several members, so there is no global state: every member has its own
//! [`Registry`] and keeps the metrics that it registers there. The services in a process share
//! another one. Values that are not counted continuously, such as sizes and indexes, are set just
//! before a scrape.

mod process;
mod registry;
mod samples;

pub use prometheus;

pub use process::open_files_max;
pub use registry::{Buckets, CONTENT_TYPE, Registry};
pub use samples::write_samples;
