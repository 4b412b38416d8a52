//! The HTTP API of Nacos, for configuration and discovery. [`catena_nacos`] lists the requests.

pub use catena_nacos::{PREFIX, naming_router, router};
