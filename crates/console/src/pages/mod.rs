//! The pages. Each reads its parts concurrently, and shows an error in place of a part that fails.

pub(crate) mod alerts;
pub(crate) mod api;
mod audit;
mod canary;
mod changes;
mod charts;
mod clients;
pub(crate) mod documents;
mod keys;
mod leases;
mod mesh;
mod namespaces;
mod overview;
mod regions;
mod render;
mod routes;
mod scaling;
mod search;
pub(crate) mod services;
mod traces;
mod waterfall;

pub(crate) use render::{render, section, sign_in};
pub use traces::traces_with;
pub(crate) use waterfall::span;
