//! The scheduled backups: [`plan`] decides, and [`scheduler`] carries the decisions out.

mod failures;
mod plan;
mod scheduler;
#[cfg(test)]
mod tests;
mod transfer;

pub(super) use plan::Policy;
pub(super) use scheduler::Scheduler;
