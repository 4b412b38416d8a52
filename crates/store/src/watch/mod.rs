//! Watches: each watch receives the events of its key range from a start revision on, each event
//! once and in order.
//!
//! As in etcd, a watch is either *synced* or *catching up*:
//!
//! ```text
//!            publish          events of synced watchers              poll
//!   apply ───────────▶ Hub ──────────────────────────▶ WatchQueue ─────────▶ WatchStream ──▶ client
//!                       │                                                        ▲
//!                       └─▶ recent events, storage engine ── catch-up reads ─────┘
//! ```
//!
//! - The [`Hub`] knows all synced watchers and adds new events to the queues of their streams.
//! - A watch that starts in the past reads history from its start revision on until it has every
//!   event. Then it joins the hub under the hub's lock, so no event is lost or repeated.
//! - If the queue of a stream is full, the hub removes the watcher and notes the revision from
//!   which it has to read history. Applying entries never waits for a slow client. The same happens
//!   to every watcher when a snapshot replaces the whole state.
//!
//! Progress notifications pass through the same queue as events, so they never overtake an event.
//! An event is encoded once, when the first watcher needs it, unless it has a large previous pair.

mod catch_up;
mod delivery;
mod event;
mod hub;
mod interval_tree;
mod queue;
mod recent_events;
mod stream;
mod synced_watcher;

pub(crate) use event::EventBatch;
pub(crate) use hub::Hub;
pub(crate) use stream::interval_of;

pub use delivery::{Delivery, DeliveryKind};
pub use hub::WatchMemoryUsage;
pub use queue::{Ready, WatchQueueUsage};
pub use stream::WatchStream;
