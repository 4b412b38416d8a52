//! The header `Idempotency-Key`, with which a client can send a request again without the risk that
//! it is executed twice. It is used as in the IETF draft
//! `draft-ietf-httpapi-idempotency-key-header`.
//!
//! | a request with a key that | gets this response |
//! |---|---|
//! | is new | its own, which is stored for 24 hours |
//! | belongs to the same request | the stored response, with `Idempotency-Replayed: true` |
//! | belongs to a request that is still running | 409 |
//! | belongs to another request | 422 |
//!
//! - The `POST` and `PATCH` routes of built-in handlers and of configuration documents accept the
//!   header ([`accepts_idempotency_key`](crate::endpoints::Endpoint::accepts_idempotency_key)).
//! - Each user has separate keys. Without authentication, all clients share them.
//! - If the client disconnects, the request continues, so that the client gets the response when it
//!   sends the request again.
//! - Responses with 422, 429 or a server error are not stored, so the next request with the key is
//!   executed. The handler gets a hash of the user and the key in the header, and can pass it to its service.

mod key;
mod layer;
mod records;
mod response;

pub(crate) use key::{HEADER, KEY, hash, user};
pub(crate) use layer::{IdempotencyKeys, TOO_MANY_IDEMPOTENCY_KEYS};
pub(crate) use records::{IDEMPOTENCY_KEY_IN_USE, IDEMPOTENCY_KEY_REUSED, JobLease};
