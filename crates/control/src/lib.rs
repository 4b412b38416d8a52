//! Internal: controllers, which drive other programs. Only the console and the `catena` program
//! depend on this crate.
//!
//! Each controller is a built-in service with a folder of its own. Its decisions are pure functions.

mod election;
pub mod mesh;
pub mod program;
pub mod regions;
pub mod scaling;
