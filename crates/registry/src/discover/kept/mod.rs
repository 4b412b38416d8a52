//! Instances that callers keep after an outage, although the store no longer has them.
//!
//! - `grace` decides which instances are kept, and runs the checks of them.
//! - `owners` finds the addresses that other services have taken since.
//! - `notices` lists the kept instances in the store, so that operators can see and drain them.

mod grace;
pub(super) mod notices;
mod owners;

pub(super) use grace::{GRACE_PERIOD, Grace};
pub(crate) use owners::AddressOwners;
