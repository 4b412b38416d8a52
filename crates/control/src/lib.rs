//! Internal: controllers, which drive other programs. Only the console and the `catena` program
//! depend on this crate.

pub mod program;
