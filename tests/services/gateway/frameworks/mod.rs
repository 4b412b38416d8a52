//! The gateway with the real Gin, grpc-go and Kitex, from `tests/peers/frameworks`.
//!
//! - [`gin`]: a route with `conventions: gin` and a Gin handler get the same requests.
//! - [`results`]: errors, health checks and tokens of these frameworks.
//! - [`streams`]: how streams end, and how many can be open.

mod gin;
mod peers;
mod results;
mod streams;
