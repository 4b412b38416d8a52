//! The control plane of the mesh, with simulated proxies.

mod proxy;
mod testbed;

pub(crate) use testbed::{CALLS, Change, Testbed};
