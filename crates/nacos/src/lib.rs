//! Internal: the APIs of Nacos, on the configuration centre and the registry. [`Server`] serves them.
//!
//! | module | contents |
//! |---|---|
//! | `config`, `naming` | documents and instances in the terms of Nacos, and their HTTP handlers |
//! | `namespaces`, `probes` | the other HTTP handlers |
//! | [`routes`], `version`, `params` | the three versions of the HTTP API, which share their handlers |
//! | `records` | the keys for what only Nacos has |
//! | `grpc` | the protocol of the clients of version 2 and later |
//! | `groups` | the application that has the documents of a group |
//! | `login`, `access` | tokens, and the namespaces that they permit |
//! | `feed`, `cache` | the state that all clients of a gateway share |
//! | [`archive`] | the files that Nacos' console imports and exports |
//!
//! Conditions and parameters that are not supported are refused, so that no request does more than
//! it says.
//!
//! Writes over HTTP are HTML forms, which any web page can send. Therefore the middleware
//! refuses requests from browsers here, and the routes are only served if they are enabled.

mod access;
pub mod archive;
mod cache;
mod config;
pub mod error;
mod feed;
mod form;
mod groups;
mod grpc;
mod login;
mod namespaces;
mod naming;
mod page;
mod params;
mod probes;
mod records;
pub mod routes;
mod server;
mod version;

pub use access::scope_namespaces;
pub use config::{PREFIX, router};
pub use groups::{application, group};
pub use grpc::GRPC_PORT_OFFSET;
pub use namespaces::namespace_ids;
pub use naming::{naming_router, registry_namespace};
pub use params::namespace;
pub use server::Server;
