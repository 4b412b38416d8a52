//! Configuration documents, on the configuration centre.

mod audience;
mod client;
mod documents;
mod headers;
mod listener;
mod router;

pub(crate) use router::Nacos;
pub use router::{PREFIX, router};
