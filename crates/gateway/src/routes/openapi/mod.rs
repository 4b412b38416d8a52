//! The documentation of the routes: `/openapi.json` for programs, `/docs` for people.
//!
//! Both are made from the table `routes::DOCUMENTED` that the routers use as well, and from the
//! protobuf descriptors of the services with annotated routes.

mod annotated;
mod document;
mod messages;
mod page;
pub(crate) mod schema;

pub(crate) use page::router_of;
pub use page::{router, router_with};
