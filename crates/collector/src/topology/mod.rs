//! The call graph of the services, with rate, errors and latency.
//!
//! An edge has the figures that its caller has measured. A node has those of its own requests and
//! messages, or those of its callers if it has no process. A message gives three edges: from its
//! publisher to the queue, from the queue to its consumer, and an asynchronous one between the two.

mod ctl;
mod graph;
mod model;
mod routes;

pub(crate) use ctl::{READ_ONLY, command, run_command};
pub use model::{Edge, Node, NodeKind, Summary, Topology};
pub(crate) use routes::routes;
