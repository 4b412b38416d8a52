//! A running member.
//!
//! [`Node`] is its handle. `start` opens the files and starts consensus and the background tasks,
//! which share [`Shared`].

mod background;
mod config;
mod handle;
mod log_tail;
mod observer;
mod peer_service;
mod shared;
mod start;
mod status;
mod stop_signal;

pub use config::{Config, ExpectedMember};
pub use handle::{CUSTOM_METHOD_MIN, Handler, Node};
pub use observer::{AppliedEntry, Observer, VoteRecord};
pub(crate) use observer::{NoopObserver, WalObserver};
pub use shared::LEADER_LEASE_MAX;
pub(crate) use shared::{LeaderLocation, Settings, Shared};
pub use status::{Leadership, PeerStatus, Role, Status};
pub(crate) use stop_signal::StopSignal;
