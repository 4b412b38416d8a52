//! Sends the same generated requests through nginx and through the gateway to one service, and
//! compares the requests that the service gets and the responses that the client gets.
//!
//! - [`cases`] generates requests and responses;
//! - [`differences`] has the differences that are allowed, which `docs/reference/gateway-differences.md` lists.

mod cases;
mod comparison;
mod differences;
