//! `catena run`: runs built-in services on a store, which is remote or embedded in the same process.
//!
//! ```text
//!   catena run user ──registers──► store ◄──follows── catena run gateway
//!         ▲                                                │
//!         └────────────── load-balanced calls ─────────────┘
//! ```
//!
//! The store need not answer when the services start; `/readyz` reports what each still lacks. The
//! first signal starts an orderly shutdown, and the second one ends the process at once.

mod command;
mod documents;
pub(crate) mod explain;
mod process;
pub(crate) mod report;
pub(crate) mod routes;
mod secrets;
pub(crate) mod settings;
mod store;
mod store_health;

pub(crate) use command::{EXAMPLES, NOT_READY, main, read_values, serve, wait_until_ready};
pub(crate) use process::Process;
pub(crate) use settings::RunOptions;
