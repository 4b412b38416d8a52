//! Members on simulated machines. They run production code, except for the runtime.
//!
//! A member consists of a [`Node`] (log, consensus and store) and of a [`MemberCore`], which serves
//! reads, leases and watches; only sockets are missing. A [`Process`] is one run of a member. The
//! [`Cluster`] starts and ends processes, reports those that end unexpectedly, and adds and removes
//! machines when the [operator](operator) changes members.

mod control;
mod faults;
mod operator;
mod pause;
mod process;
mod rollback;
mod settings;

pub(crate) use control::{Cluster, name, now_ns};
pub(crate) use faults::Faults;
pub(crate) use operator::Operator;
pub(crate) use pause::PauseControl;
pub(crate) use process::{DATA_DIR, LOG_DIR, Process};
pub(crate) use settings::Settings;
