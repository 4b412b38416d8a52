//! The client of [`catena_web_client`] for services: with its errors as messages, and with the proxy
//! of the environment for calls that leave the cluster.

mod client;
mod proxy;

pub use catena_web_client::{PartialBody, Retries, WebOptions};
pub use client::WebClient;
