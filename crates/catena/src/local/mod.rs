//! What `catena up` and `catena dev` have in common: the settings and ports of their services, and
//! the examples that they print.
//!
//! Both commands have a flag and a variable for every setting of `catena run`. A setting that
//! cannot apply is refused with its reason. Its variable gives only a warning, because the variable
//! can be meant for other commands in the same shell.

mod commands;
mod examples;
mod flags;
mod ports;
mod settings;
#[cfg(test)]
mod tests;

pub(crate) use commands::command_lines;
pub(crate) use examples::examples;
pub(crate) use flags::{ServiceFlags, misplaced_flag};
pub(crate) use ports::{Address, ReservedPort, ServicePorts, use_free_ports};
pub(crate) use settings::{Mode, is_passed_on};
