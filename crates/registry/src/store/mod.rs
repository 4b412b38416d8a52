//! What registrations and discovery know about the store: whether it is reachable, whether its
//! history is still the same, and when to retry.

mod backoff;
mod monitor;

pub(crate) use self::{
    backoff::{STORE_BACKOFF, return_jitter},
    monitor::{StoreStatus, channel as status_channel, monitor, recovered},
};
