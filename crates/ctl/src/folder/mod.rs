//! `catena apply` and `catena export`: the documents of a team as a folder of files.
//!
//! ```text
//! folder.yaml                                  the folder's name
//! gateway/shop.yaml                            the document shop.yaml of the application gateway
//! shop/app.yaml
//! shop/app.yaml.schema.json                    the schema of that document
//! _namespaces/staging/shop/secrets.yaml        a document for one namespace
//! ```
//!
//! This module reads and writes the files, and reports. [`catena_config::center::folder`] changes the store.

mod apply;
mod diff;
mod export;
mod layout;
mod load;
mod manifest;
mod secrets;
#[cfg(test)]
mod tests;
mod wait;

pub use apply::{ApplyOptions, apply};
pub use export::{ExportOptions, export};
