//! Who may send which request.
//!
//! - [`AccessRules`]: rules by path, host and method;
//! - [`is_broad`]: the paths that name none of Catena's own endpoints;
//! - [`Operation`]: the REST routes and gRPC methods that share their rules.

mod broad;
mod hosts;
mod operation;
mod rules;

pub use broad::is_broad;
pub use hosts::RequestHosts;
pub use operation::Operation;
pub use rules::{Access, AccessRules};
pub(crate) use rules::{Rule, user_managers};
