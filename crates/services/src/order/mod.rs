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
//! | `saga.rs` | the states, and the command of each state |
//! | `book.rs` | orders in their shards; a change and its commands are one commit |
//! | `api.rs`, `intake.rs`, `stock.rs` | the requests of users, the group commit of new orders, and the cached answers of the inventory service |
//! | `reconciliation.rs` | repeats overdue steps, and compares orders with reservations and charges |
//! | `operations.rs`, `ctl.rs` | both sides of `catena ctl order` and `catena ctl reconcile` |

mod api;
mod book;
mod ctl;
mod intake;
mod module;
mod operations;
mod reconciliation;
mod saga;
mod stock;

pub use module::OrderModule;
