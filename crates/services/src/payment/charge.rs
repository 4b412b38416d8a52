//! [`Charge`]: a row of the table `charges`.

use catena_data::{FromRow, Row, Transaction, now_ms, row, values};
use catena_middleware::Result;

use super::provider;
use crate::chain::{
    Audit,
    EntryState::{self, Held, Refused, Returned, Taken},
    messages::Reply,
    stored_trace,
};

pub(super) const LIST: &str =
    "SELECT order_id, state, cents FROM charges WHERE order_id > ? ORDER BY order_id LIMIT ?";

/// The balances that do not add up, and the money that the provider may have kept.
pub(super) fn audits() -> Vec<Audit> {
    let (taken, refused) = (Taken as i64, Refused as i64);
    let sums = format!("SELECT b.user_name, deposited, CAST(cents + COALESCE(spent, 0) AS {{integer}}) FROM balances b
        LEFT JOIN (SELECT user_name, SUM(cents) AS spent FROM charges WHERE state = {taken} AND is_external = 0 GROUP BY user_name) c
        ON c.user_name = b.user_name WHERE deposited <> cents + COALESCE(spent, 0) LIMIT 100");
    let query = Charge::select(&format!(
        "FROM charges WHERE (state = {taken} AND is_refund_refused = 1) OR (state = {refused} AND attempts > 1) LIMIT 100"
    ));

    let describe = |row: &Row| {
        let charge = Charge::from_row(row)?;
        let (user, cents, id) = (charge.user, charge.cents, charge.order_id);
        Ok(format!(
            "{user}: the payment provider may hold {cents} cents of order {id}, and has not refunded them; \
             settle this there, and run `catena ctl order resolve {id} cancelled --settled`"
        ))
    };
    vec![Audit::of_sums(sums), Audit { query, describe }]
}

row! {
    /// The state `Held` is an intent: the provider may or may not have charged.
    pub(super) struct Charge {
        pub(super) order_id: i64,
        pub(super) user: String = "user_name",
        pub(super) cents: i64,
        pub(super) state: EntryState,
        pub(super) is_external: bool,
        pub(super) wants_refund: bool,
        pub(super) is_refund_refused: bool,
        /// The calls in a row that have failed.
        pub(super) failures: i64,
        /// How often the provider may have been asked to charge.
        pub(super) attempts: i64,
        /// The trace that calls to the provider belong to.
        pub(super) trace: String = "COALESCE(trace, '')",
    }
}

impl Charge {
    /// The intent to charge through the provider.
    pub(super) fn new(order_id: i64, user: String, cents: i64) -> Self {
        Self {
            order_id,
            user,
            cents,
            state: Held,
            is_external: true,
            wants_refund: false,
            is_refund_refused: false,
            failures: 0,
            attempts: 0,
            trace: String::new(),
        }
    }

    pub(super) async fn lock(tx: &mut Transaction, id: i64) -> Result<Option<Self>> {
        let read = Self::select("FROM charges WHERE order_id = ? {for update}");
        Self::first(&tx.query(&read, values![id]).await?)
    }

    /// The answer to the last command. `None` while it depends on the provider.
    pub(super) fn reply(&self) -> Option<Reply> {
        match (self.state, self.wants_refund) {
            (Taken, false) => Some(Reply::Charged),
            (Refused | Returned, false) => Some(Reply::Declined),
            (Refused | Returned, true) => Some(Reply::Refunded),
            (Held, _) | (Taken, true) => None,
        }
    }

    pub(super) fn send_reply(&self, tx: &mut Transaction) -> Result<()> {
        let reply = self.reply();
        reply.map_or(Ok(()), |reply| reply.publish(tx, self.order_id))
    }

    /// Whether the provider has refused the charge after an attempt with an unknown result.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.state == Refused && self.attempts > 1
    }

    /// The value for the column `due_ms`: `time` if the provider must be called, and otherwise 0.
    fn schedule(&self, tx: &mut Transaction, time: i64) -> i64 {
        if self.reply().is_some() && !self.is_in_doubt() {
            return 0;
        }
        tx.signal(provider::SIGNAL);
        time
    }

    pub(super) async fn insert(&self, tx: &mut Transaction) -> Result<()> {
        let insert = "INSERT INTO charges (order_id, user_name, cents, state, is_external, wants_refund, failures, attempts, due_ms, trace)
            VALUES (?, ?, ?, ?, ?, 0, 0, ?, ?, ?)";
        let trace = match self.is_external {
            true => stored_trace(),
            false => String::new(),
        };

        let values = values![
            self.order_id,
            &self.user,
            self.cents,
            self.state,
            self.is_external,
            self.attempts,
            self.schedule(tx, now_ms()),
            trace
        ];
        tx.execute(insert, values).await.map(drop)
    }

    /// Stores a change. `next_call` counts if the provider must be called; 0 means never.
    pub(super) async fn save(&self, tx: &mut Transaction, next_call: i64) -> Result<()> {
        let update = "UPDATE charges SET state = ?, wants_refund = ?, is_refund_refused = ?, failures = ?, attempts = ?, due_ms = ? WHERE order_id = ?";
        let values = values![
            self.state,
            self.wants_refund,
            self.is_refund_refused,
            self.failures,
            self.attempts,
            self.schedule(tx, next_call),
            self.order_id
        ];
        tx.execute(update, values).await.map(drop)
    }
}
