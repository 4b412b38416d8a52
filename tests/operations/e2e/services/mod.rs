//! The user service and the gateway on Catena and on the real etcd, and the commands that start,
//! configure and check them.

pub(crate) mod ctl;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod listing;
pub(crate) mod live_config;
pub(crate) mod metrics;
mod operator;
pub(crate) mod other_languages;
pub(crate) mod process;
pub(crate) mod run;
pub(crate) mod safe_documents;
pub(crate) mod sealed_config;
mod slow_proxy;
pub(crate) mod three_machines;
pub(crate) mod up;
