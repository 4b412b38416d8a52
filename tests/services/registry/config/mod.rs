//! The configuration centre: publishing, watching, and its HTTP interfaces.

pub(crate) mod center;
pub(crate) mod folders;
pub(crate) mod http_api;
pub(crate) mod invalid_documents;
pub(crate) mod nacos;
pub(crate) mod nacos_api;
pub(crate) mod nacos_clients;
pub(crate) mod nginx;
pub(crate) mod ordering;
pub(crate) mod sealed_values;
pub(crate) mod store_outage;
pub(crate) mod websocket;
