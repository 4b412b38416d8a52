//! Internal: a small HTTP/1.1 client for URLs outside the registry, such as webhooks, buckets and
//! the API of Kubernetes. Calls to registered services use `catena-http-client` instead.
//!
//! [`WebClient`] sends a request once, and [`Error`] says at which step it failed. Only the caller
//! knows whether a request is safe to send again, so it asks for that with [`Retries`].

mod client;
mod connector;
mod error;
mod retries;
mod transport;

pub use client::{PartialBody, WebClient, WebOptions};
pub use error::Error;
pub use retries::Retries;
pub use transport::Proxy;
