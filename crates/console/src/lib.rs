//! Internal: the web console. Only the `catena` program depends on this crate.
//!
//! ```text
//!   request ──► routes ──► session ─┬─ GET ──► pages ───┬─► sources: store, collector, chain, gateway
//!                                   └─ POST ─► changes ─┘
//! ```
//!
//! The server renders all HTML, with the parts in `view`. The script in `assets` reads the open page
//! again every two seconds, and changes only the nodes that differ. The console has no state of its
//! own, except for the log of changes in the store.

mod changes;
mod console;
mod module;
mod namespace;
mod pages;
mod params;
mod routes;
mod secrets;
mod session;
mod sources;
mod view;

pub use module::{ConsoleModule, set_gateway};
pub use sources::store::StatusSource;

/// The console's name in the registry.
pub const CONSOLE: &str = "catena-console";

/// The first part of the console's keys in the store.
pub const KEY_ROOT: &str = "console";
