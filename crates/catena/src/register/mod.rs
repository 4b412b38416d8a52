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
//! | `options`, `settings` | the flags, and their validation |
//! | `command` | the order of start and shutdown |
//! | `surroundings` | the local ports for calls, the relay for spans, and the program's environment |
//! | `settings_file` | the file with the program's documents |
//! | `health` | the checks of the program |
//! | `mesh` | the flags for Envoy and the mesh |
//! | `bypass` | finds a program that accepts calls past Envoy |

mod bypass;
mod command;
mod health;
mod mesh;
mod options;
mod settings;
mod settings_file;
mod surroundings;

pub(crate) use command::run;
pub(crate) use options::Options;
pub(crate) use settings::Settings;
pub(crate) use surroundings::Surroundings;
