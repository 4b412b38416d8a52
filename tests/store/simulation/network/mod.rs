//! A simulated network between the members.
//!
//! Every message has a random delay. Frames of one stream stay in order; calls and streams overtake
//! each other. One direction of a link can be cut, lossy, slow or blocked, and can deliver a call
//! twice. The caller sees what TCP would show: nothing until its timeout, or a failed connection.
//! When a member crashes its streams are closed, and calls that it was serving end without a
//! response.
//!
//! A frame of a snapshot can be damaged, as when the disk returns wrong data to the sender:
//! snapshot frames have checksums for this case. All other messages are built from memory.
//!
//! Only calls can be duplicated, as by a sender that retries or by a proxy, and only votes and
//! heartbeats. All other calls may rely on the order and uniqueness that a connection provides.

mod handle;
mod links;
mod stream;

pub(crate) use links::{Link, SimNetwork};
