//! The gateway and the user service compared with minimal servers.
//!
//! ```text
//! cargo run --release -p catena-benches -- services
//! ```
//!
//! The profile `release` is that of published binaries. Its link-time optimisation matters here, since a
//! request passes many small functions.
//!
//! | request | minimal server | compared with it |
//! |---|---|---|
//! | `GET /ping` | axum | the gateway, with each kind of policy |
//! | `GET /ping` with a token | axum, which ignores the token | the gateway, which checks it, with each kind of policy |
//! | `GetUser` | tonic | the user service, which runs the same query on the same SQLite file |
//!
//! The servers in [`minimal`] have only the handlers. [`catena`] starts the gateways and the user service
//! as `catena run` does, with the log turned on. [`Testbed`] starts a process for each of these two
//! modules. Each round measures all servers, one after another. The clients in [`load`] share one thread,
//! so the limits of this thread are the same for all servers.

mod catena;
mod load;
mod minimal;
mod report;
mod server_process;
mod testbed;

pub(crate) use catena::AUTH_FILE;
pub(crate) use load::Load;
pub(crate) use report::{ServerMeasurement, tables};
pub(crate) use server_process::{Implementation, serve};
pub(crate) use testbed::{Server, Testbed, create_token};
