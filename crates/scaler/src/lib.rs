//! Internal: autoscaling, with the formula of Kubernetes' HorizontalPodAutoscaler.
//!
//! ```text
//!   documents ─► policy ─┐
//!   collector ─► load ───┼─► decide ─► pool ─► launcher ─► local processes
//!   /proc ─────► cpu ────┘      └────► record ─► `catena ctl scale`, the console
//!
//!   on Kubernetes:  load ─► custom_metrics ─► the HorizontalPodAutoscaler
//! ```

mod controller;
mod cpu;
mod ctl;
mod custom_metrics;
mod decide;
mod launcher;
mod load;
mod module;
mod policy;
mod pool;
mod record;
mod schedule;
#[cfg(test)]
mod tests;

pub use decide::{Decider, Decision, Input, Metric, Reason, Samples};
pub use module::{SCALER, ScalerModule};
pub use policy::{Policies, Policy};
pub use record::{KEY_ROOT, Record};
