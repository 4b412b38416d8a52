//! Internal: lets `cargo run` and `cargo test` share their libraries. This crate has no code.
//!
//! Cargo builds a library with the features that any selected package asks for. `cargo test` also
//! counts dev-dependencies, which add features such as tokio's `test-util`. After `cargo run`, it
//! would therefore compile tokio and everything above it again.
//!
//! This crate is a default member of the workspace, and asks for the same features in its ordinary
//! dependencies. `cargo install` and `cargo build -p catena` do not select it, so the program that
//! users install does not get them.
//!
//! In the same way, the feature `full` lets `cargo test` share its libraries with `tests/run`.
//! `.ci/run` and the mutation tests use it.

// Without these lines, cargo would report the dependencies as unused.
use goldenscript as _;
use openraft_rt_sim as _;
use proptest as _;
use protox as _;
use sqlx as _;
use tokio as _;
#[cfg(feature = "full")]
use {
    age as _, hickory_proto as _, instant_acme as _, rdkafka as _, redis as _, reqsign_aws_v4 as _,
};
