//! The database of a service, and its errors. They are defined in [`catena_data`].

pub use catena_data::{DB_POOL_EXHAUSTED, DB_UNAVAILABLE, Database, OpenError};
