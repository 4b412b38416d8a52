//! The task behind one registration.
//!
//! It alternates between two loops: `acquire` runs until the keys are written, `keep_registered`
//! until they are lost.
//!
//! `keep_registered` does not interpret single events. An event on one of the keys, the end of a
//! watch, a recovered store and a changed instance all trigger the same `check`. It reads the lease
//! and the keys, writes what differs, and starts new watches at the revision of that read.
//!
//! Commands of the owner are handled after the current attempt or check. Each request to the store
//! has a timeout, which grows while the store is slow.
//!
//! - `task`: the loops, and the commands of the owner.
//! - `keys`: reads, writes and watches the registration's keys.
//! - `copies`: follows what decides about the keys in other layouts.
//! - `reports`: publishes the [`RegistrationState`](super::RegistrationState) and logs it.
//! - `context`: what all registrations of a process share.

mod context;
mod copies;
mod keys;
mod reports;
mod task;

pub(crate) use self::{
    context::{Counters, StoreContext},
    task::RegistrationTask,
};
