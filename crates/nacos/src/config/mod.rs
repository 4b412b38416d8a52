//! Configuration documents, and versions 1 and 2 of their HTTP API.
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
//! | group | application; see `groups` |
//! | data id | document |
//! | parameter `type` | format; for `text`, the extension of the data id decides |
//! | header `casMd5` | publishes only if the current document has this MD5 digest |
//! | header `betaIps`, parameter `tag` | publishes for some clients only (`audience.rs`) |
//! | `config_tags`, `appName`, `use`, `effect`, `schema` | descriptions, which are not stored |

mod audience;
mod client;
mod documents;
mod headers;
mod listener;
mod router;
mod versions;

pub(crate) use audience::Audience;
pub(crate) use client::{Client, parse_address};
pub(crate) use documents::{Publication, format_of_type};
pub(crate) use headers::{config_type, md5};
pub(crate) use router::Nacos;
pub use router::{PREFIX, router};
pub(crate) use versions::Versions;
