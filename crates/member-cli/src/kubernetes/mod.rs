//! `--stateful-set`: the members of the cluster are the pods of a StatefulSet.
//!
//! A pod may read the number of replicas, and create and annotate the ConfigMap with the name of the set. A member
//! with data needs neither to start or to serve.

mod api;
mod replicas;
mod stateful_set;

pub use stateful_set::StatefulSet;
