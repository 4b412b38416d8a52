//! The health of a system, as one list of [`Check`]s. `catena status`, `catena doctor`, the console and
//! the alerts present this list.
//!
//! A check does not depend on the part that it checks:
//!
//! | source | checks | needs |
//! |---|---|---|
//! | `store` | quorum; members with their disks, quota and certificates | any member, and no quorum |
//! | `services` | the instances of each service | a quorum |
//! | `maintenance` | the sites that are closed | the documents of the gateways |
//! | `declared` | the checks that other services declare, such as those of the backups | a quorum |
//! | `processes` | disks, certificates, problems and queue lag of services | a collector |
//! | `receivers` | the delivery of alerts | each collector |
//!
//! To add a check, create it with `Check::of_alert` in one of the sources. It then appears in all
//! places, and raises its alert when it has failed for two buckets. A new kind of alert is declared in
//! `alerts/kind.rs`.

mod answer;
mod check;
mod clocks;
mod declared;
mod list;
mod listing;
mod maintenance;
mod member;
pub(crate) mod processes;
mod progress;
mod quorum;
pub(crate) mod receivers;
pub(crate) mod renewal;
pub(crate) mod roster;
mod services;
mod store;
#[cfg(test)]
mod tests;

pub use answer::Answer;
pub use check::{Check, State};
pub use declared::{CheckSource, DeclaredChecks};
pub use list::{list, lost_services, summary};
pub use maintenance::closed_sites;
pub use member::{Contact, MemberState};
pub use processes::failing_settings;
pub use progress::Progress;
pub use roster::expect_service;
pub use store::{Quorum, StoreHealth, StoreState};
