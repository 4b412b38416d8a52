//! A real kube-apiserver on three members.
//!
//! - `api_server`: the server, and a client of its API
//! - `node`: the requests of one simulated node
//! - `trial`: the phases of a run on one system, and what each costs the members
//! - `device`: the bytes that reach a disk
//! - `report`: the comparison of Catena and etcd

mod api_server;
mod device;
mod node;
mod report;
mod trial;

pub(crate) use report::{Round, report};
pub(crate) use trial::Trial;
