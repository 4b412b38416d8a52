//! Pools: a limited number of workers with a short queue.
//!
//! - `workers.rs`: [`Pool`], in which requests wait for a worker;
//! - `queue.rs`: which request is served next;
//! - `overload.rs`: whether so many requests arrive that most of them should be refused at once.

mod overload;
mod queue;
mod workers;

pub(crate) use workers::{NoWorker, Pool, Worker};
