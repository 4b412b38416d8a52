//! Internal: the services. Each service has its own storage, rules and gRPC interface, and does not use the
//! code of other services.
//!
//! - [`chat`]: chat rooms in the store, with the gRPC service `example.ChatService`;
//! - [`user`]: users, with the gRPC services `catena.user.v1.Users` and `example.UserService`;
//! - `order`, `inventory`, `payment` and `notification`: the order chain, whose messages are in `chain`.
//!
//! The binary serves the gRPC interfaces with [`catena_app`]. Callers in the same process call the
//! handlers directly.

#[doc(hidden)]
pub mod chain;
pub mod chat;
pub mod demo;
mod inventory;
mod key_roots;
mod notification;
mod order;
mod payment;
pub mod user;

#[doc(hidden)]
pub use {
    inventory::InventoryModule,
    notification::NotificationModule,
    order::{OrderModule, run_on_order_service},
    payment::PaymentModule,
};
