//! The inventory service: products, their stock, and the reservations of orders.
//!
//! A reservation never expires here. Only the order service ends it; otherwise stock that was paid
//! for could be sold again after an outage.

mod module;
mod products;
mod reservations;

pub use module::InventoryModule;
