//! [`Order`]: the states of an order. This file reads no database and no clock.

use std::time::Duration;

use catena_api::order::{self as pb, State};
use catena_data::millis;
use catena_util::exponential_pause;

use super::commands::Action;
use crate::chain::{messages::Reply, timestamp};

/// The reason of an order that differs from its reservation or its charge.
pub(super) const MISMATCH: &str = "MISMATCH";

/// The pause between two repetitions of a step doubles, up to this many times the first one.
const BACKOFF_MAX: u32 = 10;

#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    /// After this time without a reply, a step is repeated.
    pub(super) step: Duration,
    /// After this time, an unpaid order is cancelled.
    pub(super) payment: Duration,
    /// After this time in one state, an order needs a person.
    pub(super) manual: Duration,
}

/// The SKU, the quantity and the price of one unit.
pub(super) type Item = (String, u32, i64);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) id: i64,
    pub(super) user: String,
    pub(super) items: Vec<Item>,
    /// Each state and its time. Never empty.
    pub(super) history: Vec<(State, i64)>,
    pub(super) reason: String,
    /// The replies that a cancellation has got.
    pub(super) is_released: bool,
    pub(super) is_refunded: bool,
    /// How often the current step was repeated.
    pub(super) repeats: i64,
    /// Whether the order has just got the current prices. This is not stored, so the inventory
    /// checks the prices for every command but the first.
    pub(super) has_current_prices: bool,
}

pub(super) fn is_final(state: State) -> bool {
    matches!(state, State::Confirmed | State::Rejected | State::Cancelled)
}

impl Order {
    pub(super) fn state(&self) -> State {
        self.history
            .last()
            .map_or(State::Unspecified, |(state, _)| *state)
    }

    /// The state, or the one before `MANUAL`. A late reply still moves such an order on.
    pub(super) fn step(&self) -> State {
        let mut states = self.history.iter().map(|(state, _)| *state);
        states
            .rfind(|state| *state != State::Manual)
            .unwrap_or_default()
    }

    /// The time at which the order has entered its state.
    pub(super) fn since(&self) -> i64 {
        self.history.last().map_or(0, |(_, time)| *time)
    }

    pub(super) fn was(&self, state: State) -> bool {
        self.history.iter().any(|(earlier, _)| *earlier == state)
    }

    pub(super) fn was_paid(&self) -> bool {
        self.was(State::Paid) || self.was(State::Confirmed)
    }

    pub(super) fn total_cents(&self) -> i64 {
        self.items
            .iter()
            .map(|(_, quantity, price)| i64::from(*quantity) * price)
            .sum()
    }

    /// An empty `reason` keeps the earlier one.
    pub(super) fn enter(&mut self, state: State, reason: &str, now: i64) -> Action {
        self.history.push((state, now));
        self.repeats = 0;
        if !reason.is_empty() {
            reason.clone_into(&mut self.reason);
        }
        Action::Step
    }

    /// Replies that do not fit the state are duplicates, or were overtaken by a cancellation.
    pub(super) fn on_reply(&mut self, reply: Reply, now: i64) -> Action {
        match (self.step(), reply) {
            (State::Pending, Reply::Reserved) => self.enter(State::Reserved, "", now),
            (State::Pending, Reply::OutOfStock) => self.enter(State::Rejected, "OUT_OF_STOCK", now),
            (State::Pending, Reply::PriceChanged) => {
                self.enter(State::Rejected, "PRICE_CHANGED", now)
            }
            (State::Reserved, Reply::Charged) => self.enter(State::Paid, "", now),
            (State::Reserved, Reply::Declined) => self.give_up("PAYMENT_DECLINED", now),
            (State::Paid, Reply::Sold) => {
                if self.reason == MISMATCH {
                    self.reason.clear();
                }
                self.enter(State::Confirmed, "", now)
            }
            // The inventory has lost the reservation, and cannot make it again.
            (State::Paid, Reply::OutOfStock) => self.give_up("OUT_OF_STOCK", now),
            // This database has lost the cancellation.
            (State::Pending | State::Reserved | State::Paid, Reply::Released | Reply::Refunded) => {
                self.give_up(MISMATCH, now)
            }
            (State::Cancelling, Reply::RefundRefused) => self.need_person("REFUND_REFUSED", now),
            (State::Cancelling, Reply::Released | Reply::Refunded) => {
                self.is_released |= reply == Reply::Released;
                self.is_refunded |= reply == Reply::Refunded;
                match self.is_released && self.is_refunded {
                    true => self.enter(State::Cancelled, "", now),
                    false => Action::Nothing,
                }
            }
            (
                State::Cancelled | State::Rejected,
                Reply::Reserved | Reply::Charged | Reply::Sold,
            ) => Action::Repair,
            _ => Action::Nothing,
        }
    }

    /// A step has failed for good. If the order was confirmed before, its goods may be on their way.
    fn give_up(&mut self, reason: &str, now: i64) -> Action {
        match self.was(State::Confirmed) {
            true => self.need_person(MISMATCH, now),
            false => self.enter(State::Cancelling, reason, now),
        }
    }

    fn need_person(&mut self, reason: &str, now: i64) -> Action {
        if self.state() == State::Manual {
            reason.clone_into(&mut self.reason);
            return Action::Nothing;
        }
        self.enter(State::Manual, reason, now)
    }

    /// `None` if it is too late.
    pub(super) fn cancel(&mut self, now: i64) -> Option<Action> {
        match self.step() {
            State::Pending | State::Reserved | State::Paid if !self.was(State::Confirmed) => {
                Some(self.enter(State::Cancelling, "CANCELLED_BY_USER", now))
            }
            State::Cancelling | State::Cancelled => Some(Action::Nothing),
            _ => None,
        }
    }

    /// The current step has got no reply in time. It is repeated at least once, because an order in
    /// an old backup has only lost its reply.
    pub(super) fn on_overdue(&mut self, timeouts: &Timeouts, now: i64) -> Action {
        if is_final(self.state()) || self.state() == State::Manual {
            Action::Nothing
        } else if self.repeats > 0 && now - self.since() >= millis(timeouts.manual) {
            self.enter(State::Manual, "", now)
        } else {
            self.repeats += 1;
            Action::Step
        }
    }

    /// Cancels an order that was not paid in time.
    pub(super) fn expire(&mut self, now: i64) -> Action {
        self.enter(State::Cancelling, "TIMEOUT", now)
    }

    pub(super) fn is_payment_late(&self, timeouts: &Timeouts, now: i64) -> bool {
        self.payment_deadline(timeouts)
            .is_some_and(|deadline| now >= deadline)
    }

    fn payment_deadline(&self, timeouts: &Timeouts) -> Option<i64> {
        let (_, placed) = self.history.first()?;
        (matches!(self.state(), State::Pending | State::Reserved) && !self.was_paid())
            .then(|| placed + millis(timeouts.payment))
    }

    /// When the order is overdue: 0 if it is final, and the greatest time if it needs a person.
    pub(super) fn due_ms(&self, timeouts: &Timeouts, now: i64) -> i64 {
        match self.state() {
            State::Manual => i64::MAX,
            state if is_final(state) => 0,
            _ => {
                let longest = timeouts.step.saturating_mul(BACKOFF_MAX);
                let doublings = u32::try_from(self.repeats).unwrap_or(u32::MAX);
                let pause = millis(exponential_pause(timeouts.step, longest, doublings));
                let latest = match self.payment_deadline(timeouts) {
                    Some(deadline) if deadline > now => deadline,
                    Some(_passed) => now.saturating_add(millis(timeouts.step)),
                    None => i64::MAX - 1,
                };
                now.saturating_add(pause).min(latest)
            }
        }
    }

    /// The order as it was after this many changes.
    pub(super) fn after(&self, changes: usize) -> pb::Order {
        let history = &self.history[..changes.min(self.history.len())];
        let state = history
            .last()
            .map_or(State::Unspecified, |(state, _)| *state);
        let has_reason = !matches!(state, State::Pending | State::Reserved | State::Paid);
        let item = |(sku, quantity, price_cents): &Item| pb::Item {
            sku: sku.clone(),
            quantity: *quantity as i32,
            price_cents: *price_cents,
        };

        let change = |(state, ms): &(State, i64)| pb::Change {
            state: *state as i32,
            time: timestamp(*ms),
        };
        pb::Order {
            id: self.id.to_string(),
            state: state as i32,
            reason: if has_reason {
                self.reason.clone()
            } else {
                String::new()
            },
            user: self.user.clone(),
            items: self.items.iter().map(item).collect(),
            total_cents: self.total_cents(),
            history: history.iter().map(change).collect(),
        }
    }
}

impl From<Order> for pb::Order {
    fn from(order: Order) -> Self {
        order.after(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUTS: Timeouts = Timeouts {
        step: Duration::from_secs(30),
        payment: Duration::from_secs(900),
        manual: Duration::from_secs(86_400),
    };

    fn after(replies: &[Reply]) -> Order {
        let mut order = Order {
            history: vec![(State::Pending, 0)],
            ..Order::default()
        };
        for reply in replies {
            order.on_reply(*reply, 0);
        }
        order
    }

    #[test]
    fn a_cancellation_wins_until_the_confirmation_is_stored() {
        let mut order = after(&[Reply::Reserved, Reply::Reserved, Reply::Charged]);
        assert_eq!(order.cancel(0), Some(Action::Step));
        for reply in [Reply::Sold, Reply::Refunded, Reply::Refunded] {
            assert_eq!(order.on_reply(reply, 0), Action::Nothing);
        }
        order.on_reply(Reply::Released, 0);
        assert_eq!(order.state(), State::Cancelled);
        assert_eq!(order.on_reply(Reply::Charged, 0), Action::Repair);
        assert_eq!(
            after(&[Reply::Reserved, Reply::Charged, Reply::Sold]).cancel(0),
            None
        );
    }

    #[test]
    fn a_confirmed_order_that_repeats_a_step_is_cancelled_only_by_a_person() {
        let mut order = after(&[Reply::Reserved, Reply::Charged, Reply::Sold]);
        order.enter(State::Reserved, "", 0);
        assert_eq!(order.cancel(0), None);
        assert!(!order.is_payment_late(&TIMEOUTS, i64::MAX));
        order.on_reply(Reply::Declined, 0);
        assert_eq!((order.state(), &*order.reason), (State::Manual, MISMATCH));
    }

    #[test]
    fn an_order_without_replies_is_repeated_then_cancelled_then_left_to_a_person() {
        let (mut order, mut now, mut seconds) = (after(&[]), 0, Vec::new());
        while order.state() != State::Manual {
            now = order.due_ms(&TIMEOUTS, now);
            match order.is_payment_late(&TIMEOUTS, now) {
                true => order.expire(now),
                false => order.on_overdue(&TIMEOUTS, now),
            };
            seconds.push(now / 1000);
        }

        assert_eq!(seconds[..7], [30, 90, 210, 450, 750, 900, 930]);
        assert_eq!(order.history[1], (State::Cancelling, 900_000));
        assert!((86_400..86_700).contains(&(now / 1000 - 900)));
        assert_eq!(order.retry(now), Ok(Action::Step));
        assert_eq!(
            (order.state(), &*order.reason),
            (State::Cancelling, "TIMEOUT")
        );
    }
}
