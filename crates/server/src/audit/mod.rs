//! What a member records in its audit log. The crate `audit` has the records and their files.
//!
//! | module | contents |
//! |---|---|
//! | `config`, `start` | the settings, and the opening of the log |
//! | `recorder` | adds the time and the caller to records |
//! | `write` | the records of a command in the Raft log |
//! | `calls` | the records of other calls, and of refusals |
//! | `service` | searches of the whole cluster, and the reports of services |

mod calls;
mod config;
mod recorder;
mod service;
mod start;
mod write;

pub use self::config::AuditConfig;
pub(crate) use self::{
    service::register_handler,
    start::{Audit, DataOrigin},
    write::AuditedWrite,
};
