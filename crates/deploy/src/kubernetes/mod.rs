//! `catena cluster kubernetes`: manifests for the store, the services and their autoscalers.
//!
//! The objects are JSON values, which `manifest` serialises. Pods get their settings from
//! `decide::process`, as machines do. Only `command` reads and writes files.

mod autoscalers;
mod cluster;
mod command;
mod manifest;
mod metrics_api;
mod options;
mod secrets;
mod security;
mod services;
mod settings;
mod store;
#[cfg(test)]
mod tests;
mod workload;

pub(crate) use command::write;
pub(crate) use options::Options;
