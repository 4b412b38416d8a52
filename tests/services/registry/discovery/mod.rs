//! Discovering and watching instances of services.

pub(crate) mod interop;
pub(crate) mod many_watchers;
pub(crate) mod watch;
