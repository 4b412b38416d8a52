//! Who may send which request.
//!
//! - [`AccessRules`]: rules by path and method;
//! - [`Operation`]: the REST routes and gRPC methods that share their rules;
//! - [`Requirement`]: what all rules together demand of one request.

mod operation;
mod requirement;
mod rules;

pub use operation::Operation;
pub(crate) use requirement::Requirement;
pub(crate) use rules::user_managers;
pub use rules::{Access, AccessRules};
