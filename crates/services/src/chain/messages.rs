//! The messages of the chain, as JSON. The key of a command or a reply is the id of its order.
//!
//! Each command is answered, also when it is repeated. So the order service recovers from any lost
//! message by sending its command again.
//!
//! A consumer refuses payloads that it does not know. So further facts of a message are its *detail*:
//! JSON in a header, which a message can lack.

use catena_data::{Message, Transaction};
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub(crate) const INVENTORY_COMMANDS: &str = "inventory-commands";
pub(crate) const PAYMENT_COMMANDS: &str = "payment-commands";
pub(crate) const ORDER_REPLIES: &str = "order-replies";
/// Its key is the user, so that the notifications of a user are stored one after the other.
pub(crate) const ORDER_RESULTS: &str = "order-results";

/// The header with the detail of a message.
const DETAIL: &str = "detail";

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum InventoryCommand {
    /// With the SKU and the quantity of each item. If the prices may be out of date, the detail has
    /// the SKU and the price of each item.
    Reserve(Vec<(String, u32)>),
    /// The detail has the items, for an inventory that has lost the reservation.
    Sell,
    Release,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PaymentCommand {
    Charge {
        user: String,
        cents: u64,
        /// The order was paid before, so a repair repeats its charge.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        again: bool,
    },
    /// Its detail is a [`RefundDetail`].
    Refund,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct RefundDetail {
    /// The user and the cents of the charge that was sent, for a payment service that has lost it.
    pub(crate) charge: Option<(String, i64)>,
    /// A person has returned the money, if the provider has refused to.
    pub(crate) is_settled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    Reserved,
    OutOfStock,
    PriceChanged,
    Sold,
    /// The order holds no stock, and will get none.
    Released,
    Charged,
    Declined,
    /// The order holds no money, and will get none.
    Refunded,
    RefundRefused,
}

impl Reply {
    pub(crate) fn publish(self, tx: &mut Transaction, order_id: i64) -> Result<()> {
        let message = |reply| Message::json(ORDER_REPLIES, order_id.to_string(), &reply);
        tx.publish(match self {
            Self::PriceChanged => with_detail(message(Self::OutOfStock)?, &self)?,
            Self::RefundRefused => with_detail(message(Self::Declined)?, &self)?,
            _ => message(self)?,
        })
    }

    pub(crate) fn of(message: &Message) -> Result<Self> {
        detail(message).map_or_else(|| message.parse(), Ok)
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

pub(crate) fn with_detail(mut message: Message, detail: &impl Serialize) -> Result<Message> {
    let json = serde_json::to_string(detail).map_err(Error::internal)?;
    message.headers.insert(DETAIL.to_owned(), json);
    Ok(message)
}

/// `None` for a detail that only a later release knows, too.
pub(crate) fn detail<T: DeserializeOwned>(message: &Message) -> Option<T> {
    serde_json::from_str(message.headers.get(DETAIL)?).ok()
}

/// The order of a command or a reply.
pub(crate) fn order_id(message: &Message) -> Result<i64> {
    message
        .key
        .parse()
        .map_err(|_| Error::internal("the key is not the id of an order"))
}
