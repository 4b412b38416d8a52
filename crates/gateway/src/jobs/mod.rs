//! Jobs: requests that run in the background, because the client has sent `Prefer: respond-async`
//! (RFC 7240).
//!
//! ```text
//!   POST /imports  ──►  202, Location: /jobs/4f…   the request is in the store
//!   GET /jobs/4f…  ──►  queued ──► running ──► done, with the response
//! ```
//!
//! | you want to know | look at |
//! |---|---|
//! | which requests become jobs | [`Jobs::accepts`] |
//! | what is stored, and under which keys | `store.rs` |
//! | which parts of a request are stored | `request.rs` |
//! | how gateways divide the jobs among themselves | `runner.rs` |
//! | how the request of a job runs | `executor.rs` |
//!
//! - A job runs at least once. If a gateway is killed, another one runs its jobs again. The request
//!   has an `Idempotency-Key`. So the gateway's own routes execute it again only if the response was
//!   not stored yet, and services can do the same.
//! - The store contains no tokens. A job runs with a new token for its creator.
//! - The store must not contain other secrets either, such as API keys. So a request for a
//!   configured route becomes a job only if all its headers are known to be harmless.

mod executor;
#[allow(clippy::module_inception, reason = "named after the type in it")]
mod jobs;
mod prefer;
mod record;
mod request;
mod response;
mod runner;
mod status;
mod store;

pub(crate) use executor::JobHandler;
pub(crate) use jobs::Jobs;
