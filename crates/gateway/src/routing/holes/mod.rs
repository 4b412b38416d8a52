//! The holes in the gateway's rules: requests that escape a restriction, an access rule or a rate limit,
//! although no exception is written.
//!
//! [`catena_middleware::path::holes`] has the checks within one list. This module runs them for the routes,
//! the policies and the access rules, and adds the checks that depend on where the routes lead.
//!
//! | module | contents |
//! |---|---|
//! | `search` | runs all checks |
//! | `routes` | which route serves a request |
//! | `other_hosts` | a restricted site that is also served on another host |
//! | `misspelt_hosts` | a restriction for a host that has no site |
//! | `detours` | a restricted path of an upstream that another route leads to |
//! | `upstream_paths` | which paths of a route lead to which paths of its upstream |
//! | `publication` | refuses a document that adds a hole |
//! | `stand_ins` | replaces the values that only a running gateway knows |
//! | `monitor` | a running gateway reports its holes, and tells publishers its access rules |

mod detours;
mod misspelt_hosts;
mod monitor;
mod other_hosts;
mod publication;
mod routes;
mod search;
mod stand_ins;
mod upstream_paths;

pub(crate) use monitor::Monitor;
pub(crate) use publication::INVARIANT;
pub use publication::stored_holes;
pub(crate) use routes::Routes;
pub(crate) use search::find_holes;
