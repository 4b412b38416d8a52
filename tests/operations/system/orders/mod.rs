//! The order chain, used through the gateway and `catena ctl`.

pub(crate) mod api;
pub(crate) mod authentication;
pub(crate) mod commands;
pub(crate) mod example;
pub(crate) mod faults;
pub(crate) mod servers;
pub(crate) mod shards;
pub(crate) mod upgrade;
pub(crate) mod webhooks;
