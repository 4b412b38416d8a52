//! The table of etcd's flags: every flag of etcd 3.7, and every flag name of earlier versions.
//!
//! Each flag has a `Support`: it works as in etcd, it is accepted without effect, or it is
//! rejected. A flag is rejected if ignoring it would make the member less safe or unreachable, lose
//! data, or start something other than what the user requested. Old names still work, with a
//! warning, so that existing start scripts run unchanged. A test compares the table with a list of
//! etcd's own flags.

mod clustering;
mod flag;
mod member;
mod old;
mod operation;
mod security;
mod table;

pub use flag::Flag;
pub(crate) use flag::Support;
#[cfg(test)]
pub(super) use old::OLD_FLAGS;
pub(crate) use table::{TOPICS, deprecation};
pub use table::{all, find, nearest};
