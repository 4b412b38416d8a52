//! The subcommands.

pub(crate) mod command;
pub(crate) mod instructions;
pub(crate) mod keys;
pub(crate) mod machines;
