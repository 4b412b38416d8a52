//! The messages of the chain, as JSON. The key of a command or a reply is the id of its order.
//!
//! Each command is answered, also when it is repeated. So the order service recovers from any lost
//! message by sending its command again.

use catena_data::{Message, Transaction};
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize};

pub(crate) const INVENTORY_COMMANDS: &str = "inventory-commands";
pub(crate) const PAYMENT_COMMANDS: &str = "payment-commands";
pub(crate) const ORDER_REPLIES: &str = "order-replies";
/// Its key is the user, so that the notifications of a user are stored one after the other.
pub(crate) const ORDER_RESULTS: &str = "order-results";

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum InventoryCommand {
    /// With the SKU and the quantity of each item.
    Reserve(Vec<(String, u32)>),
    Sell,
    Release,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PaymentCommand {
    Charge { user: String, cents: u64 },
    Refund,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    Reserved,
    OutOfStock,
    Sold,
    /// The order holds no stock, and will get none.
    Released,
    Charged,
    Declined,
    /// The order holds no money, and will get none.
    Refunded,
}

impl Reply {
    pub(crate) fn publish(self, tx: &mut Transaction, order_id: i64) -> Result<()> {
        tx.publish(Message::json(ORDER_REPLIES, order_id.to_string(), &self)?)
    }
}

/// An order has reached a final state. This is also the body of webhooks.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct OrderResult {
    pub(crate) order_id: String,
    pub(crate) user: String,
    pub(crate) state: String,
    pub(crate) reason: String,
    pub(crate) total_cents: i64,
}

/// The order of a command or a reply.
pub(crate) fn order_id(message: &Message) -> Result<i64> {
    message
        .key
        .parse()
        .map_err(|_| Error::internal("the key is not the id of an order"))
}
