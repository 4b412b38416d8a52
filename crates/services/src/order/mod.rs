//! The order service: stores orders, and leads each of them through inventory and payment (an
//! orchestrated saga).
//!
//! ```text
//! PENDING ──► RESERVED ──► PAID ──► CONFIRMED
//!  │   └──────────┴─────────┴─► CANCELLING ──► CANCELLED
//!  └─► REJECTED
//! ```
//!
//! | file | content |
//! |---|---|
//! | `saga.rs`, `commands.rs`, `repair.rs` | the states, the messages of each state, and the repairs |
//! | `book.rs` | orders in their shards; a change and its commands are one commit |
//! | `api.rs`, `intake.rs`, `stock.rs` | the requests of users, the group commit of new orders, and the cached answers of the inventory service |
//! | `overdue.rs` | repeats overdue steps, and cancels unpaid orders |
//! | `reconciliation.rs`, `comparison.rs`, `ledgers.rs` | compares orders with their reservations, charges and notifications |
//! | `operations.rs`, `ctl.rs` | both sides of `catena ctl order` and `catena ctl reconcile` |

mod api;
mod book;
mod commands;
mod comparison;
mod console;
mod ctl;
mod intake;
mod ledgers;
mod module;
mod operations;
mod overdue;
mod queue_operations;
mod reconciliation;
mod repair;
mod saga;
mod stock;

pub use module::OrderModule;
pub use queue_operations::run_on_order_service;
