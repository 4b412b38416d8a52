//! Connections to SQLite.
//!
//! SQLite's calls block, so a statement runs on a thread of tokio's blocking pool. Switching to that
//! thread and back costs more than most statements. Work with many statements avoids the switches with
//! [`Database::in_place`](crate::Database::in_place).

mod connection;
mod error;
mod in_place;
mod location;
mod pool;

pub(crate) use error::SqliteError;
pub(crate) use location::Location;
pub(crate) use pool::{PooledConnection, SqlitePool};
