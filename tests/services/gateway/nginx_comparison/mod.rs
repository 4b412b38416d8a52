//! Sends the same requests through nginx and through the gateway to one service, and compares the
//! requests that the service gets and the responses that the client gets.
//!
//! - [`cases`] generates the contents of requests and responses, and [`comparison`] compares them;
//! - [`differences`] has the differences that are allowed, which `docs/reference/gateway-differences.md` lists;
//! - [`timing`] generates peers that are slow, stall, break off or cancel;
//! - [`counterparts`] runs Django, boto3 and OpenAI's client.

mod cases;
mod comparison;
mod counterparts;
mod differences;
mod timing;
