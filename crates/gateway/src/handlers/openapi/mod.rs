//! The documentation of the routes: `/openapi.json` for programs, `/docs` for people.
//!
//! Both are made from the tables in `endpoints` that the routers use as well, and from the
//! protobuf descriptors of the services with annotated routes.

mod annotated;
mod document;
mod messages;
mod page;

pub(crate) use page::admin_router;
pub use page::router;
