//! [`Action`]: the messages that follow a change of an order.

use catena_api::order::State;
use catena_data::Message;
use catena_middleware::Result;

use super::saga::Order;
use crate::chain::messages::{
    INVENTORY_COMMANDS, InventoryCommand, ORDER_RESULTS, OrderResult, PAYMENT_COMMANDS,
    PaymentCommand, RefundDetail, with_detail,
};

/// What follows a change of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Nothing,
    /// Sends the command of the current state, or the result of a final one.
    Step,
    /// Returns the stock and the money of an order that has ended without them.
    Repair,
    /// Like `Repair`, but a person has returned the money that the provider has refused to refund.
    Settle,
}

impl Order {
    /// The messages for an action.
    pub(super) fn messages(&self, action: Action) -> Result<Vec<Message>> {
        let messages = match (action, self.state()) {
            (Action::Nothing, _) | (_, State::Manual | State::Unspecified) => Vec::new(),
            (_, State::Pending) => vec![self.reserve()],
            (_, State::Reserved) => vec![self.to_payment(&PaymentCommand::Charge {
                user: self.user.clone(),
                cents: self.total_cents().unsigned_abs(),
                again: self.was_paid(),
            })],
            (_, State::Paid) => vec![self.sell()],
            (_, State::Cancelling) => vec![self.release(), self.refund(action)],
            (Action::Step, _) | (_, State::Confirmed) => vec![self.result()],
            (_, State::Rejected | State::Cancelled) => {
                vec![self.release(), self.refund(action), self.result()]
            }
        };
        messages.into_iter().collect()
    }

    fn to_inventory(&self, command: &InventoryCommand) -> Result<Message> {
        Message::json(INVENTORY_COMMANDS, self.id.to_string(), command)
    }

    fn to_payment(&self, command: &PaymentCommand) -> Result<Message> {
        Message::json(PAYMENT_COMMANDS, self.id.to_string(), command)
    }

    fn quantities(&self) -> Vec<(String, u32)> {
        let items = self.items.iter();
        items
            .map(|(sku, quantity, _)| (sku.clone(), *quantity))
            .collect()
    }

    fn reserve(&self) -> Result<Message> {
        let message = self.to_inventory(&InventoryCommand::Reserve(self.quantities()))?;
        if self.has_current_prices {
            return Ok(message);
        }
        let prices = self.items.iter().map(|(sku, _, price)| (sku, price));
        with_detail(message, &Vec::from_iter(prices))
    }

    fn sell(&self) -> Result<Message> {
        let message = self.to_inventory(&InventoryCommand::Sell)?;
        with_detail(message, &self.quantities())
    }

    fn release(&self) -> Result<Message> {
        self.to_inventory(&InventoryCommand::Release)
    }

    fn refund(&self, action: Action) -> Result<Message> {
        let detail = RefundDetail {
            charge: self
                .was(State::Reserved)
                .then(|| (self.user.clone(), self.total_cents())),
            is_settled: action == Action::Settle,
        };
        with_detail(self.to_payment(&PaymentCommand::Refund)?, &detail)
    }

    /// Its id is always the same, so that the user is notified once.
    fn result(&self) -> Result<Message> {
        let result = OrderResult {
            order_id: self.id.to_string(),
            user: self.user.clone(),
            state: self.state().as_str_name().to_owned(),
            reason: self.reason.clone(),
            total_cents: self.total_cents(),
        };
        let mut message = Message::json(ORDER_RESULTS, &self.user, &result)?;
        message.id = format!("{}-{}", result.order_id, result.state);
        Ok(message)
    }
}
