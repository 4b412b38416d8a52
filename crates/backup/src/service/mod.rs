//! The built-in service `backup`. Its instances coordinate through the keys of
//! [`crate::records`], and fetch files from each other over HTTP.

mod client;
mod deletions;
pub(crate) mod full_store;
mod module;
mod peers;
mod routes;
mod schedule;

pub(crate) use client::Client;
pub use module::BackupModule;
pub(crate) use module::key;
pub(crate) use routes::{EXPORTS, Outcome};
