//! Routes from the configuration, which change while the gateway runs.
//!
//! ```yaml
//! gateway:
//!   routes:
//!     - path: /shop/{*rest}        # all requests below /shop
//!       service: shop              # a service in the registry
//!
//!     - path: /items/{id}
//!       host: shop.example.com     # or *.example.com
//!       methods: [GET]
//!       headers: { x-canary: "1" }
//!       cookies: { beta: "yes" }
//!       services:
//!         - { name: shop, weight: 8 }
//!         - { name: shop, weight: 2, version: "2.0", labels: { track: canary } }
//!       mirror: shop-next          # gets a copy of each request
//!       rewrite: /v2/items/{id}
//!       timeout: 5s                # for the whole response
//!       body-bytes-max: 10485760
//!
//!     - path: /old/{*rest}
//!       url: https://old.example.com/v1   # or a list of URLs
//!       preserve-host: true
//!
//!     - path: /users/{id}
//!       service: user
//!       grpc: catena.user.v1.Users/Get
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `settings` | the settings above |
//! | `document` | the routes with the other tables, and the checks that they fit together |
//! | `holes` | finds the requests that escape a restriction, an access rule or a rate limit |
//! | `decision` | decides which route gets a request, and whether it is refused |
//! | `table` | finds the routes that match a request |
//! | `own_endpoints` | keeps broad routes from taking over logins, and from exposing `/metrics` |
//! | `identity` | asks the service of `auth-request`, and guards the headers that it sets |
//! | `forward` | passes requests on to services |
//! | `files`, `reply` | serve folders, redirects and fixed responses |
//! | `restrictions` | applies `allow`, `deny` and blocks, also to the requests of other routes |
//! | `site` | has the pages for errors, and closes a host for maintenance |
//! | `survey` | lists the routes with their states, and explains a request |
//! | `single_writer` | lets one region at a time serve a route |
//! | `region_check` | checks the gateway's region, and the services of such routes |
//!
//! Requests that match no configured route go to an annotated route of a built-in service, or else to
//! the gateway's own router. `steps.rs` has the order of all steps.

mod decision;
pub(crate) mod document;
mod files;
mod forward;
mod found_route;
pub(crate) mod holes;
mod identity;
mod options;
mod own_endpoints;
mod preflight;
mod region_check;
mod reply;
mod restrictions;
mod router;
mod row;
mod settings;
mod shared_caches;
mod single_writer;
mod site;
mod start_page;
#[doc(hidden)]
pub mod survey;
mod table;
#[cfg(test)]
mod tests;

pub(crate) use decision::Sender;
pub(crate) use files::read_page;
#[doc(hidden)]
pub use forward::open_local_port;
pub(crate) use found_route::FoundRoute;
pub(crate) use options::RouteOptions;
pub(crate) use reply::permanent_redirect;
pub use router::Routing;
pub use row::RouteRow;
pub(crate) use settings::EXTERNAL;
pub use settings::{RouteSettings, RoutingSettings};
use single_writer::SingleWriter;
pub(crate) use start_page::StartPage;
