//! A search for workloads on which etcd does better than Catena.
//!
//! A seed draws a [`Plan`]: the data, the clients and one event. A [`Trial`] runs the plan on three
//! members of one system, and the [`Report`] compares the trials of Catena and etcd.
//!
//! A plan fixes the number of requests and the time at which each is due. A slower system needs
//! longer but does the same work, so CPU times are comparable.

mod client;
mod clients;
mod data;
mod event;
mod grpc;
mod members;
mod plan;
mod report;
mod state;
mod stress;
mod trial;

pub(crate) use plan::Plan;
pub(crate) use report::{Comparison, Report};
pub(crate) use trial::Trial;
