//! Delivery of alerts to a webhook and to Alertmanager.
//!
//! A task for each receiver compares what the receiver knows with the incidents, and sends the
//! difference until it is accepted. Collectors share what the webhook knows. So a restart loses nothing,
//! and repeats a notification only if the collector died just after sending it.

mod alertmanager;
mod receiver;
mod webhook;

pub(crate) use receiver::{Protocol, Receiver};
