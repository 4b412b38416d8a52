//! The scheduled backups: [`plan`] decides, and [`scheduler`] carries the decisions out.

mod age;
mod failures;
mod plan;
mod scheduler;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
mod transfer;

pub(super) use scheduler::Scheduler;
pub(super) use transfer::UploadTarget;
