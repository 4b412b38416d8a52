//! The notification service: tells users the results of their orders, as streams and as webhooks.

mod inbox;
mod ledger;
mod module;
mod streams;
mod webhooks;

pub use module::NotificationModule;
