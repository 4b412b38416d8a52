//! `catena ctl svc`: lists services and their instances, and overrides instances.

mod command;
mod overrides;
mod prefixes;
mod text;

pub(crate) use command::{Command, run};
