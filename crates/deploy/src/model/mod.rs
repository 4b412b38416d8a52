//! The description of a cluster, and the values in it.

pub(crate) mod description;
pub(crate) mod host;
pub(crate) mod program;
pub(crate) mod settings;
