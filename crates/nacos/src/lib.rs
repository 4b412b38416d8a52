//! Internal: the HTTP API of Nacos, versions 1 and 2, for clients that read and publish configuration.
//! [`naming_router`] adds the registration and discovery of services (`naming/`).
//!
//! | request | response |
//! |---|---|
//! | `GET /nacos/v1/cs/configs?dataId=&group=&tenant=` | the document |
//! | `POST`, `DELETE` of the same path, with `content` and `type` | `true` |
//! | `POST /nacos/v1/cs/configs/listener` | the documents that differ from the client's, as soon as one does |
//! | `GET`, `POST`, `DELETE /nacos/v2/cs/config?…&namespaceId=` | the same as JSON |
//!
//! | Nacos | here |
//! |---|---|
//! | namespace (tenant) | namespace; if empty or `public`, the gateway's own namespace |
//! | group | application of the same name; but the group `DEFAULT_GROUP` is the application `default_group` |
//! | data id | document |
//! | parameter `type` | format; for `text`, the extension of the data id decides |
//! | header `casMd5` | publishes only if the current document has this MD5 digest |
//! | header `betaIps`, parameter `tag` | publishes for some clients only (`audience.rs`) |
//! | `config_tags`, `appName`, `use`, `effect`, `schema` | descriptions, which are not stored |
//!
//! Conditions and parameters that are not supported are refused, so that no request does more than
//! it says.
//!
//! Nacos' login and its gRPC API, which clients use from version 2 on, are not supported.
//!
//! Writes are HTML forms, which any web page can send. Therefore the gateway's middleware refuses
//! requests from browsers here, and the routes are only served if they are enabled.

mod config;
pub mod error;
mod naming;
mod params;
pub mod routes;

pub use config::{PREFIX, router};
pub use naming::naming_router;
