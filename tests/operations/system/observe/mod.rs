//! Traces, topology, metrics and alerts, also with the programs of other projects.

pub(crate) mod alerts;
pub(crate) mod health;
pub(crate) mod monitoring;
pub(crate) mod registered;
pub(crate) mod skywalking;
pub(crate) mod trace_peers;
pub(crate) mod traces;
