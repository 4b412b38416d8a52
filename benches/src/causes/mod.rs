//! The ranking of causes, measured on faults in the format of the PetShop data set.
//!
//! A scenario is a directory with `graph.csv`, `noissue/metrics.csv`, and a directory for each fault
//! below `train/` or `test/`, with `metrics.csv` and `target.json`.

mod metrics;
mod scenario;

pub(crate) use scenario::{Outcome, measure};
