//! `catena register`: keeps a program registered that does not use the registry itself.
//!
//! ```text
//! starting ──► up ◄──► down       by the health check; only `up` gets requests
//!
//! at SIGTERM or SIGINT:  draining ─► wait for callers ─► SIGTERM ─► SIGKILL ─► deregister
//! if the command exits:  deregister ─► exit with its code
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `options` | the flags, and their validation |
//! | `command` | the order of start and shutdown |
//! | `health` | the checks of the program |
//! | `mesh` | the flags for Envoy and the mesh |
//! | `bypass` | finds a program that accepts calls past Envoy |

mod bypass;
mod command;
mod health;
mod mesh;
mod options;

pub(crate) use command::run;
pub(crate) use options::Options;
