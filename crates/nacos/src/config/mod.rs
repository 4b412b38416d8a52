//! Configuration documents, and their HTTP handlers.
//!
//! | Nacos | here |
//! |---|---|
//! | namespace (tenant) | namespace; if empty or `public`, the gateway's own namespace, whose real name is refused |
//! | group | application; see `groups` |
//! | data id | document |
//! | parameter `type` | format; for `text`, the extension of the data id decides |
//! | header `casMd5` | publishes only if the current document has this MD5 digest |
//! | header `betaIps`, parameter `tag` | publishes for some clients only (`audience.rs`) |
//! | `config_tags`, `appName`, `use`, `effect`, `schema` | attributes of the document, like the types `xml` and `html` |

mod audience;
mod client;
mod documents;
mod headers;
mod history;
mod listener;
mod router;
mod search;
mod transfer;
mod versions;

pub(crate) use audience::Audience;
pub(crate) use client::{Client, parse_address};
pub(crate) use documents::{Publication, attributes, format_of_type};
pub(crate) use headers::{config_type, md5};
pub(crate) use router::Nacos;
pub use router::{PREFIX, router};
pub(crate) use versions::Versions;
