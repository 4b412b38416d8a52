//! What the services of the order chain agree on. They share nothing else.
//!
//! ```text
//!             inventory-commands ──► inventory ──┐
//! order ──►   payment-commands   ──► payment   ──┴─► order-replies ──► order
//!             order-results      ──► notification
//! ```

mod callers;
mod calls;
mod first_issuer;
mod key;
mod ledger;
pub(crate) mod messages;
mod queue_commands;
mod requests;
mod setup;

pub(crate) use callers::Callers;
pub(crate) use calls::{CALLS_MAX, Calls, Finished, Outcome, send, stored_trace};

pub use key::queue_location;
pub(crate) use key::{chain_key, key_location};
pub(crate) use ledger::{Audit, COMPLETE_SINCE, ENTRIES_MAX, EntryState, Ledger};
pub use queue_commands::{Action as QueueAction, Selection};
pub(crate) use requests::{
    IDEMPOTENCY_KEY_REUSED, PRODUCT_NOT_FOUND, RpcResult, Stream, check_sku, follower_permit,
    idempotency_key, is_new_request, page_size, parse_id, split, timestamp,
};
pub use setup::SYSTEM;
pub(crate) use setup::{database, open, retry_due, service, web_url};
