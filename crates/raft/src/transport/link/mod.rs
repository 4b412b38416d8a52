//! Links: connections between two members that carry plain frames.
//!
//! A message over gRPC passes five tasks, and the layers of HTTP/2, hyper, tonic and prost. At ordinary
//! rates, that is a sixth of the CPU time of a put. On a link, one task on each side reads and writes the
//! frames.
//!
//! The member that connects is the *caller*, and the other one the *callee*. The caller first sends
//! [`PREFACE`] and the session id of its handshake. It then numbers its calls and streams:
//!
//! ```text
//!   caller                             callee
//!   Call 1, method, time limit  ─►
//!   Open 2, method              ─►
//!   Data 2                      ─►
//!                               ◄─     Answer 1
//!                               ◄─     Data 2
//!   Close 2                     ─►                    either side can close a stream
//! ```
//!
//! The callee answers every call, at the latest at its time limit. So no message cancels a call. Streams
//! have no flow control, because their users limit the frames that are not answered yet.
//!
//! - `frame`: the encoding
//! - `socket`: reads and writes the frames of one side, and notices a dead connection
//! - `caller`, `callee`: the two sides
//! - `streams`: the open streams, which are alike on both sides

mod callee;
mod caller;
mod frame;
mod socket;
mod streams;
#[cfg(test)]
mod tests;

pub(super) use callee::{read_session, serve};
pub(super) use caller::Link;

/// The first bytes on a link. The first byte differs from that of HTTP/2.
pub(super) const PREFACE: &[u8] = b"CATENA LINK 1\r\n";

/// Maximum number of calls without an answer. Further ones wait at the caller.
const CALLS_MAX: usize = 1024;
