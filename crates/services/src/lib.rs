//! The services. Each service has its own storage, rules and gRPC interface, and does not use the
//! code of other services.
//!
//! - [`chat`]: chat rooms in the store, with the gRPC service `example.ChatService`;
//! - [`user`]: users, with the gRPC services `catena.user.v1.Users` and `example.UserService`;
//! - [`database`]: SQLite, MariaDB, PostgreSQL or the store, selected by URL.
//!
//! The binary serves the gRPC interfaces with [`catena_app`]. Callers in the same process call the
//! handlers directly.

pub mod chat;
pub mod database;
mod deprecated;
pub mod user;
