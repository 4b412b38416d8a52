//! Internal: the clients of other services. It protects their calls with fallbacks, retries, hedging,
//! circuit breakers and a concurrency limit, and tells the channels how to balance them.
//!
//! This applies to all clients of an `App`, also without settings.
//! `docs/services/upstreams.md` describes it for users, with the format of the settings.
//!
//! # The path of a call
//!
//! | step | where |
//! |---|---|
//! | add the deadline, the trace and the language | [`ServiceClient`] for HTTP, [`balanced_transport`] for gRPC |
//! | find the settings and the state of the method | `call/client.rs` |
//! | replace a failure with a cached response | `call/fallback.rs` |
//! | decide on retries and hedges | `call/retry.rs`, `call/hedge.rs` |
//! | pass the circuit breaker and the concurrency limit | `call/attempt.rs` |
//! | pick an instance | `client.rs` of [`catena_registry::channel`], with [`catena_registry::balance`] |
//! | send the request on a pooled connection | the crate `catena-http-client` |
//! | report the outcome when the response ends | `response_body.rs` of the channel, then `call/observed_body.rs` |
//!
//! # The order of the steps
//!
//! ```text
//!   fallback ─ retries ─ hedge ─ circuit breaker ─ concurrency limit ─ channel
//! ```
//!
//! Each step gets the results of the steps to its right. That determines the order:
//!
//! - The **fallback** is first, because it must replace every failed call, whichever step has
//!   caused the failure. So it also replaces calls that the circuit breaker refuses.
//! - A **retry** or a **hedge** is a new request. It must pass the circuit breaker again, which may
//!   have opened in the meantime, and it counts towards the concurrency limit.
//! - The **circuit breaker** comes before the **concurrency limit**, so that refused calls do not
//!   count towards the limit. A call that the limit refuses is not a failure of the service, so the
//!   breaker ignores it.
//! - The **channel** is last: it picks an instance for each request, and ejects single instances.
//!
//! The loop that repeats requests, and the buffer of their bodies, are those of
//! [`catena_registry::channel`]. A request that an instance has certainly not processed goes to another
//! instance at once. That is no retry for the settings and the budget, and no failure for the breaker.
//!
//! For example, `GET /orders/7` is sent to an instance that answers with status 503. The retry goes
//! to another instance after up to 25 ms, and gets status 503 too. In the meantime, more than half
//! of the calls have failed, and the circuit breaker refuses the second retry. If the settings have
//! a fallback, the caller gets the last good response, with the header `x-stale: 1`. Otherwise it
//! gets the error `BREAKER_OPEN`.
//!
//! # State
//!
//! ```text
//!   Upstreams ──► Upstream ──► MethodState: circuit breakers, latencies, cached responses, counters
//!   of an App     a service      └────────► ServiceState: concurrency limit, budgets for retries and hedges
//! ```
//!
//! A call finds its `MethodState` without a lock, and uses it until it ends.
//! So a change of the settings affects later calls only.

mod call;
mod concurrency_limit;
mod documents;
mod grpc_client;
mod hash_key;
mod method;
mod metrics;
mod response_cache;
mod service_client;
mod settings;
mod state;
#[cfg(test)]
mod tests;
mod upstream;
mod upstreams;

pub use call::{BREAKER_OPEN, ResponseDeadline};
pub(crate) use call::{ProtectedClient, RequestSender};
pub use documents::{Documents, TABLE};
pub use grpc_client::{NO_INSTANCE, balanced_transport};
pub use hash_key::HashKey;
pub use service_client::{ServiceClient, url_encode};
pub use settings::{BreakerPlan, CallPlan, MethodPlan, UpstreamSettings};
pub use upstream::Upstream;
pub use upstreams::{Caller, Upstreams};
