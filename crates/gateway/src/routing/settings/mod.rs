//! The settings of routes. They are validated when they are read, so that an invalid document
//! changes nothing.

mod auth_request;
mod calls;
mod conditions;
mod fields;
mod header_changes;
mod keys;
mod list;
mod listed_rule;
mod networks;
mod rewrite;
mod route;
mod servers;
mod target;
mod template;

pub(super) use auth_request::AuthRequest;
pub(super) use conditions::Conditions;
pub(super) use header_changes::HeaderChanges;
pub use list::RoutingSettings;
pub(super) use route::Forwarding;
pub use route::RouteSettings;
pub(crate) use servers::EXTERNAL;
pub(super) use servers::Servers;
pub(super) use target::{Address, BaseUrl, Target, WeightedService};
pub(super) use template::Template;
