//! Delivery of alerts to a webhook and to Alertmanager.
//!
//! The collector's file records what each receiver knows. A task for each receiver compares that
//! with the incidents, and sends the difference until it is accepted. A restart therefore loses
//! nothing, and repeats a notification only if the collector died just after sending it.

mod alertmanager;
mod receiver;
mod webhook;

pub(crate) use receiver::{Protocol, Receiver};
