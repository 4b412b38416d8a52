//! The repairs of an order. This file reads no database and no clock.
//!
//! A repair puts an order back into the saga, at the first step whose effect is missing. So the
//! order ends only when its reservation and its charge agree with it. Stock and money that were
//! returned are never taken again: an order whose cancellation has begun can only be cancelled.

use catena_api::{ledger::State as EntryState, order::State};

use super::{
    commands::Action,
    ledgers::Entries,
    saga::{MISMATCH, Order, is_final},
};

/// The reason of an order that a person has ended.
pub(super) const RESOLVED: &str = "RESOLVED";

/// Why a repair is refused, and what to do instead.
pub(super) type Refusal = String;

impl Order {
    /// Repeats the current step at once.
    pub(super) fn retry(&mut self, now: i64) -> Result<Action, Refusal> {
        match (self.state(), self.step()) {
            (State::Manual, step) if is_final(step) => Err(
                "the order was final before it became MANUAL: use `catena ctl order resolve`"
                    .to_owned(),
            ),
            (State::Manual, step) => Ok(self.enter(step, "", now)),
            _ => Ok(Action::Step),
        }
    }

    pub(super) fn resolve_as_confirmed(
        &mut self,
        entries: &Entries,
        now: i64,
    ) -> Result<Action, Refusal> {
        self.check_manual()?;
        let step = self.step_to_confirm(entries).map_err(|cause| {
            format!("the order cannot be confirmed: {cause}; {entries}; resolve it as cancelled")
        })?;
        Ok(self.enter(step, RESOLVED, now))
    }

    /// `action` is [`Action::Repair`] or [`Action::Settle`].
    pub(super) fn resolve_as_cancelled(
        &mut self,
        action: Action,
        now: i64,
    ) -> Result<Action, Refusal> {
        // A charge with an unknown result does not keep its order open.
        if (action, self.state()) != (Action::Settle, State::Cancelled) {
            self.check_manual()?;
            (self.is_released, self.is_refunded) = (false, false);
            self.enter(State::Cancelling, RESOLVED, now);
        }
        Ok(action)
    }

    pub(super) fn check_manual(&self) -> Result<(), Refusal> {
        match self.state() {
            State::Manual => Ok(()),
            state => Err(format!(
                "the order is {}; only MANUAL orders can be resolved",
                state.as_str_name()
            )),
        }
    }

    /// Whether all its stock is sold, and its total is charged.
    pub(super) fn is_backed_by(&self, entries: &Entries) -> bool {
        self.has_amounts_of(entries) && entries.states() == [EntryState::Taken; 2]
    }

    /// The state for a confirmed order that lacks its stock or its money. Only a person may decide
    /// to charge again, because a provider that has forgotten the key would charge twice.
    pub(super) fn state_after_mismatch(&self, entries: &Entries) -> State {
        match (self.step_to_confirm(entries), entries.states()) {
            (Ok(step), [_, EntryState::Held | EntryState::Taken]) => step,
            _ => State::Manual,
        }
    }

    pub(super) fn on_mismatch(&mut self, entries: &Entries, now: i64) -> Action {
        match self.state_after_mismatch(entries) {
            State::Manual => self.enter(State::Manual, MISMATCH, now),
            step => self.enter(step, "", now),
        }
    }

    /// The state from which the saga confirms the order.
    fn step_to_confirm(&self, entries: &Entries) -> Result<State, &'static str> {
        if self.was(State::Cancelling) || entries.states().contains(&EntryState::Returned) {
            return Err("the return of its stock and its money has begun");
        }
        if !self.has_amounts_of(entries) {
            return Err("its amounts differ from those of its reservation or its charge");
        }
        match entries.states() {
            [EntryState::Taken, EntryState::Taken] => Ok(State::Confirmed),
            [_, EntryState::Taken] => Ok(State::Paid),
            _ if self.was_paid() => Ok(State::Reserved),
            _ => Err("it is not paid, and `catena ctl order retry` would continue it"),
        }
    }

    fn has_amounts_of(&self, entries: &Entries) -> bool {
        let quantities = self.items.iter().map(|(_, units, _)| i64::from(*units));
        let amounts = [quantities.sum(), self.total_cents()];
        let mut pairs = entries.0.iter().zip(amounts);
        pairs.all(|(entry, amount)| entry.is_none_or(|entry| entry.amount == amount))
    }
}

#[cfg(test)]
mod tests {
    use catena_api::ledger::{
        Entry,
        State::{Held, Refused, Returned, Taken, Unspecified as Missing},
    };

    use super::*;

    const CONFIRMED: &[State] = &[State::Reserved, State::Paid, State::Confirmed];

    fn manual_after(states: &[State]) -> Order {
        let states = [&[State::Pending], states, &[State::Manual]].concat();
        Order {
            items: vec![("tea".to_owned(), 1, 1)],
            history: states.into_iter().map(|state| (state, 0)).collect(),
            ..Order::default()
        }
    }

    fn entries(states: [EntryState; 2], amount: i64) -> Entries {
        Entries(states.map(|state| {
            (state != Missing).then_some(Entry {
                order_id: 0,
                state: state as i32,
                amount,
            })
        }))
    }

    #[test]
    fn a_confirmation_continues_at_the_first_missing_step_or_is_refused() {
        let cancelling = &[State::Reserved, State::Cancelling][..];
        for (history, states, amount, expected) in [
            (CONFIRMED, [Taken, Taken], 1, Some(State::Confirmed)),
            (CONFIRMED, [Missing, Taken], 1, Some(State::Paid)),
            (CONFIRMED, [Refused, Taken], 1, Some(State::Paid)),
            (CONFIRMED, [Taken, Missing], 1, Some(State::Reserved)),
            (CONFIRMED, [Returned, Taken], 1, None),
            (CONFIRMED, [Taken, Returned], 1, None),
            (CONFIRMED, [Taken, Taken], 2, None),
            (&[State::Reserved], [Held, Taken], 1, Some(State::Paid)),
            (&[State::Reserved], [Held, Held], 1, None),
            (&[], [Missing, Missing], 1, None),
            (cancelling, [Held, Taken], 1, None),
        ] {
            let mut order = manual_after(history);
            let result = order.resolve_as_confirmed(&entries(states, amount), 0);
            let found = result.ok().map(|_| order.state());
            assert_eq!(found, expected, "{history:?} {states:?} {amount}");
        }
    }

    #[test]
    fn only_a_person_repeats_a_lost_charge() {
        let order = manual_after(CONFIRMED);
        let after = |states| order.state_after_mismatch(&entries(states, 1));
        assert_eq!(after([Missing, Taken]), State::Paid);
        assert_eq!(after([Taken, Held]), State::Reserved);
        assert_eq!(after([Taken, Missing]), State::Manual);
    }
}
