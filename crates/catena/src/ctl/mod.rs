//! `catena ctl`: the commands of [`catena_ctl`], of the example shop's queue, and of the built-in
//! services.

mod command;
mod queue;

pub(crate) use command::{CtlOptions, apply, export, run};
