//! Internal: gets the certificates of gateways from a CA, with ACME (RFC 8555) and its challenge HTTP-01.
//!
//! All state is in the store, below `/acme/v1/{namespace}/{hash of the CA's URL}/`. Private keys are sealed.
//!
//! | key | value |
//! |---|---|
//! | `account` | the key of the account at the CA |
//! | `certificates/{host}` | the chain and its key |
//! | `orders/{host}` | an unfinished order: its URL, key and challenge, and the time of the next attempt |
//!
//! No gateway leads. When a certificate is due, each gateway tries to move the time of the next attempt
//! half a minute ahead, and the winner of that transaction orders. It stores each step before the CA acts
//! on it. So any gateway can answer the challenge, and can finish the same order if the winner dies.
//!
//! `decide.rs` has the rules for when a certificate is ordered. `acme.rs` applies them every second, and
//! `renewal.rs` carries out one attempt.

#![cfg_attr(
    not(feature = "client"),
    allow(dead_code, reason = "nothing is ordered without the feature")
)]

mod acme;
#[cfg(feature = "client")]
mod authority;
mod binding;
mod decide;
mod error;
mod records;
mod renewal;
mod view;

pub use acme::{Acme, Options, directory_url};
pub use binding::Binding;
pub use decide::is_domain;
pub use error::Error;
pub use records::KEY_ROOT;

/// The present time, in seconds since 1970.
fn now() -> i64 {
    catena_util::now_ms() / 1000
}
