//! Members of Catena and of etcd, loaded by etcd's own `benchmark` tool.
//!
//! The tool uses etcd's Go client, as most programs do. It needs far more CPU time than the load
//! generator of this package, and sends each client's requests to all members in turn. So requests
//! arrive in smaller groups than in the other benchmarks.

mod report;
mod testbed;

pub(crate) use report::{Outcome, report};
pub(crate) use testbed::{Case, Layout, Testbed};
