//! The settings of routes. They are validated when they are read, so that an invalid document
//! changes nothing.

mod conditions;
mod list;
mod parsed;
mod rewrite;
mod route;
mod servers;
mod target;

pub(super) use conditions::{Conditions, host};
pub use list::RoutingSettings;
pub(super) use route::Forwarding;
pub use route::RouteSettings;
pub(super) use servers::Servers;
pub(super) use target::{Address, BaseUrl, Target, WeightedService};
