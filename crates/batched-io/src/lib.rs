//! Internal: TCP streams whose small writes are sent in batches.
//!
//! A write to a socket runs much of the kernel's network code, and often wakes another process. If a
//! proxy writes after each request, its own code is no longer in the processor's caches for the next
//! one. So a thread first runs all tasks that are ready, and then sends what they have written:
//!
//! ```text
//!   TcpStream:      task A, send A, task B, send B, task C, send C
//!   BatchedStream:  task A, task B, task C, send A, send B, send C
//! ```
//!
//! No timer is involved. If only one task is ready, its write is sent as soon as the task yields.
//!
//! Only threads that run [`send_batches`] have batches. On all others, a [`BatchedStream`] writes at
//! once.

mod batch;
mod socket;
mod stream;
#[cfg(test)]
mod tests;

pub use self::{batch::send_batches, stream::BatchedStream};
