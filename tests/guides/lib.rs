//! Internal: tests the examples in the guides of the libraries. This crate has no code.
//!
//! Each library includes its `guide.md` only when rustdoc writes the documentation. So `cargo test`
//! does not compile the examples, and a change to a guide rebuilds no library.
//!
//! Here, rustdoc merges the examples of all guides into one program, which is linked once. An
//! example with `compile_fail`, `standalone_crate` or a crate attribute would need its own program.
//! Examples that need a store are marked `no_run`.

#[cfg(doctest)]
#[doc = include_str!("../../crates/app/src/guide.md")]
mod app {}

#[cfg(doctest)]
#[doc = include_str!("../../crates/client/src/guide.md")]
mod client {}

#[cfg(doctest)]
#[doc = include_str!("../../crates/config/src/guide.md")]
mod config {}

#[cfg(doctest)]
#[doc = include_str!("../../crates/data/src/guide.md")]
mod data {}

#[cfg(doctest)]
#[doc = include_str!("../../crates/middleware/src/guide.md")]
mod middleware {}

#[cfg(doctest)]
#[doc = include_str!("../../crates/registry/src/guide.md")]
mod registry {}
