//! The components of a request, measured through the public interfaces of the crates.
//!
//! - [`Component`]: apply, reads with the key index, event hub, encoding, and the gateway. They are
//!   timed, and their instructions are counted with callgrind if valgrind is installed, because that
//!   count does not depend on other activity of the machine;
//! - [`wal`]: the write-ahead log compared with a loop of append and `fdatasync`, and the time to
//!   open it.

mod encode;
mod gateway;
mod instructions;
pub(crate) mod queue;
mod store;
pub(crate) mod wal;

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::ValueEnum;

pub(crate) use instructions::instructions;

/// A measured component.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Component {
    /// Apply one put, in entries of 64 puts to 10,000 keys
    Apply,
    /// Apply one put, with 10,000 watchers of other keys
    ApplyBesideWatchers,
    /// Read one of 100,000 keys
    Get,
    /// Read one key in a range of 1000
    Range,
    /// Deliver an event to one of 1000 watchers of a key, from the event hub to the response
    Event,
    /// Encode the response to a put
    EncodePut,
    /// Encode one key of a response with 1000 keys
    EncodeRange,
    /// Encode a watch response with one event
    EncodeEvent,
    /// Answer `GET /ping` in the gateway, without a connection
    Gateway,
    /// Answer `GET /ping` in the gateway, with a token and without a connection
    GatewayWithToken,
}

impl Component {
    /// The name in tables.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Component::Apply => "apply: one put, in entries of 64",
            Component::ApplyBesideWatchers => "apply: one put, with 10,000 watchers of other keys",
            Component::Get => "key index: get, of 100,000 keys",
            Component::Range => "key index: one key in a range of 1000",
            Component::Event => "event hub: one event to one of 1000 watchers",
            Component::EncodePut => "encode: put response",
            Component::EncodeRange => "encode: one key of a range response with 1000",
            Component::EncodeEvent => "encode: watch response with one event",
            Component::Gateway => "gateway: `GET /ping`, without a connection",
            Component::GatewayWithToken => {
                "gateway: `GET /ping` with a token, without a connection"
            }
        }
    }

    /// Runs about `times` iterations; returns their exact number and duration.
    pub(crate) fn run(self, times: u64) -> Result<(u64, Duration)> {
        match self {
            Component::Apply => store::apply(times, 0),
            Component::ApplyBesideWatchers => store::apply(times, 10_000),
            Component::Get => store::get(times),
            Component::Range => store::range(times),
            Component::Event => store::event(times),
            Component::EncodePut => encode::put(times),
            Component::EncodeRange => encode::range(times),
            Component::EncodeEvent => encode::event(times),
            Component::Gateway => gateway::gateway(times, false),
            Component::GatewayWithToken => gateway::gateway(times, true),
        }
    }
}

/// The measured part of a component. Callgrind finds this function by its name.
#[inline(never)]
fn measured(work: &mut dyn FnMut() -> Result<()>) -> Result<Duration> {
    let start = Instant::now();
    work()?;
    Ok(start.elapsed())
}
