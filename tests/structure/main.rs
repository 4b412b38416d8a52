//! Rules for the structure of the workspace: dependencies between crates, features, and the names
//! of files.
//!
//! ARCHITECTURE.md gives the reasons. Change both together.

#![allow(clippy::unwrap_used, reason = "a test")]

mod commands;
mod generated;
mod imports;
mod key_roots;
mod manifests;
mod reliability;
mod shared_build;
mod shop;
mod sources;

use framework::root;
