//! Internal: regions. Each has a store of its own, and all share a global store whose members are in three sites.
//!
//! The region service runs in every region. No region leads: each reads the same snapshot, and applies
//! the same rules with conditional writes.
//!
//! ```text
//!   gateways ─► observer ─► report ─┐                       ┌─► dns
//!                                   ├─► global store ─► snapshot ─► status ─► `catena ctl region`, the console
//!   document ─► plan ─► decide ─────┘        ▲              └─► decide ─► the writer's lease ─► gateways
//!                                            ▼
//!                      local store ◄─────► mirror, logins
//! ```

mod batches;
mod controller;
mod ctl;
mod decide;
#[cfg(feature = "dns")]
mod dns;
mod joined;
mod logins;
mod mirror;
mod module;
mod observer;
mod plan;
mod replica;
mod snapshot;
mod status;
#[cfg(test)]
mod tests;
mod view;

pub use module::{REGION, RegionModule};
pub use snapshot::KEY_ROOT;
pub use status::{Health, Row, Status};
