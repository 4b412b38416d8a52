//! Disconnected processes, failed stores and killed instances.

pub(crate) mod calls;
pub(crate) mod disconnect;
pub(crate) mod killed_instance;
pub(crate) mod leader_failure;
pub(crate) mod store_outage;
