//! Lets the reads of all clients take turns.
//!
//! Client threads also serve renewals, so they read only a few keys themselves. All other reads run
//! on blocking threads. A request does not tell its cost, so it is [tried](catena_store::ReadMeter)
//! with a low limit first:
//!
//! ```text
//!   read ─► turn of small reads ─(over the limit)─► turn of large reads ─► memory for the response?
//!                                                            ▲                  │ no
//!                                                            └─ wait for it ◄───┘ keep only the size
//! ```
//!
//! A read never waits while it has a turn, a result or a snapshot.
//!
//! - `turns`: the limits of small and large reads
//! - `memory`: the memory of large responses that clients have not read yet
//! - `respond`: runs a read with all of these
//! - `kv`, `range_stream`, `lease`: the kinds of reads

mod kv;
mod lease;
mod memory;
mod range_stream;
mod respond;
#[cfg(test)]
mod tests;
mod turns;

pub(crate) use lease::TimeToLive;
pub(crate) use memory::{ResponseMemory, ResponseReservation};
pub(crate) use range_stream::stream_range;
pub(crate) use respond::{read_body, read_message};
pub(crate) use turns::{CLIENT_THREAD_LIMIT, ReadTurns};
