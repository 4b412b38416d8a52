//! What the routes do at the moment, for `catena routes` and the console.
//!
//! A [`Survey`] runs outside the gateways. It reads their documents and the registry, and decides with the
//! gateway's own code. What only a gateway can know, such as the files on its disk, is reported as unknown.
//!
//! | module | contents |
//! |---|---|
//! | `setup` | the gateways' flags, and the built-in routes that follow from them |
//! | `state` | whether a route can serve |
//! | `access` | the access rules for one request |
//! | `list` | the routes by host, and who may call them |
//! | `explain` | the steps of one request |

mod access;
mod explain;
mod list;
mod setup;
mod state;
#[allow(clippy::module_inception, reason = "named after the type in it")]
mod survey;

use access::explain_access;
pub use explain::{Explanation, Finding, Outcome, describe_request};
pub use list::{ListedRoute, RouteSummary};
pub use setup::Setup;
pub use state::RouteState;
pub use survey::Survey;
