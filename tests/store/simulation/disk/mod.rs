//! A simulated disk, which loses data that was not synced.
//!
//! Each file has a current content, which readers see, a durable one, and the pending changes
//! between the two. A sync makes them durable. Directory entries work in the same way, and
//! directories are synced separately. A [`Crash`] decides which pending changes become durable; the
//! result is the new current content.
//!
//! A failed sync drops the pending changes but leaves the current content, as Linux does: a later
//! sync succeeds and readers see the data, but it is not durable.

mod content;
mod device;
mod handle;

pub(crate) use device::{Crash, Latency, SimDisk};
