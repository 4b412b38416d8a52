//! `catena ctl svc`: lists services and their instances, and overrides instances.

mod command;
mod overrides;
mod prefixes;
mod text;
mod wait;

pub(crate) use command::{Command, run};
