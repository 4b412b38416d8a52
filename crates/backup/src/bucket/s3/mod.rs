//! The API of S3. reqsign finds the credentials, and signs the requests.

mod client;
mod connection;
mod credentials;
mod crypto;
mod xml;

pub(super) use client::Client;
