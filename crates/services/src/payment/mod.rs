//! The payment service: charges and refunds orders.
//!
//! By default, it charges balances in its own database, in the transaction of the command. With an
//! HTTP provider, a charge has three steps: the command's transaction stores the intent,
//! `provider.rs` calls the provider outside any transaction, and a second transaction stores the
//! result.

mod balances;
mod charge;
mod charges;
mod module;
mod provider;

pub use module::PaymentModule;
