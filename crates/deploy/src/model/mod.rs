//! The description of a cluster, and the values that all other modules share.

pub(crate) mod binary;
pub(crate) mod description;
pub(crate) mod holder;
pub(crate) mod host;
pub(crate) mod layout;
pub(crate) mod program;
pub(crate) mod settings;
