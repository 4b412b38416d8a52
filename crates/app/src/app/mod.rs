//! [`App`]: the state that the services of a process share.
//!
//! | module | contents |
//! |---|---|
//! | `state` | creates the state, and gives access to its parts |
//! | `start` | starts a service |
//! | `listen` | opens the port of a service |
//! | `instance` | the id of an instance, and its entry in the registry |
//! | `config` | the program's own configuration |

mod config;
mod instance;
mod listen;
mod start;
mod state;

pub(crate) use config::CONFIG_TIMEOUT;
pub use listen::listen_remedy;
pub(crate) use listen::unprotected;
pub use state::App;
pub(crate) use state::Running;
