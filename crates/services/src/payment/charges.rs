//! [`Charges`]: handles the commands of the order service.

use std::{sync::Arc, time::Duration};

use catena_data::{Cache, FromRow, Message, Transaction, now_ms, row, values};
use catena_middleware::{Error, Result};
use catena_queue::Handler;
use catena_telemetry::trace::Span;

use super::provider;
use crate::chain::{
    EntryState::{self, Held, Refused, Returned, Taken},
    messages::{PaymentCommand, Reply, order_id},
    stored_trace,
};

pub(super) const LIST: &str =
    "SELECT order_id, state, cents FROM charges WHERE order_id > ? ORDER BY order_id LIMIT ?";

pub(super) fn audit() -> String {
    let taken = Taken as i64;
    format!("SELECT b.user_name, deposited, CAST(cents + COALESCE(spent, 0) AS {{integer}}) FROM balances b
        LEFT JOIN (SELECT user_name, SUM(cents) AS spent FROM charges WHERE state = {taken} AND is_external = 0 GROUP BY user_name) c
        ON c.user_name = b.user_name WHERE deposited <> cents + COALESCE(spent, 0) LIMIT 100")
}

row! {
    /// A row of `charges`. The state `Held` is an intent: the provider may or may not have charged.
    pub(super) struct Charge {
        pub(super) order_id: i64,
        pub(super) user: String = "user_name",
        pub(super) cents: i64,
        pub(super) state: EntryState,
        is_external: bool,
        pub(super) wants_refund: bool,
        pub(super) failures: i64,
        /// The trace that calls to the provider belong to.
        pub(super) trace: String = "COALESCE(trace, '')",
    }
}

impl Charge {
    pub(super) async fn lock(tx: &mut Transaction, id: i64) -> Result<Option<Self>> {
        let rows = tx
            .query(
                &Self::select("FROM charges WHERE order_id = ? {for update}"),
                values![id],
            )
            .await?;
        Self::first(&rows)
    }

    /// The answer to the last command. `None` while the provider must still be called.
    pub(super) fn reply(&self) -> Option<Reply> {
        match (self.state, self.wants_refund) {
            (Taken, false) => Some(Reply::Charged),
            (Refused, false) => Some(Reply::Declined),
            (Refused | Returned, _) => Some(Reply::Refunded),
            _ => None,
        }
    }

    /// Stores a change, and either replies or schedules a call to the provider.
    pub(super) async fn save(&self, tx: &mut Transaction, due_ms: i64) -> Result<()> {
        let update = "UPDATE charges SET state = ?, wants_refund = ?, failures = ?, due_ms = ? WHERE order_id = ?";
        let due_ms = if self.reply().is_some() { 0 } else { due_ms };
        tx.execute(
            update,
            values![
                self.state,
                self.wants_refund,
                self.failures,
                due_ms,
                self.order_id
            ],
        )
        .await?;
        self.announce(tx)
    }

    fn announce(&self, tx: &mut Transaction) -> Result<()> {
        match self.reply() {
            Some(reply) => return reply.publish(tx, self.order_id),
            None => tx.signal(provider::SIGNAL),
        }
        Ok(())
    }
}

/// How long the reply to a completed charge is cached. After a refund, it is like a late copy of the
/// first reply, which the order service expects anyway.
const REPLY_CACHED_FOR: Duration = Duration::from_secs(60);

pub(super) struct Charges {
    has_provider: bool,
    /// The replies to completed charges, so that a repeated command locks no row.
    replies: Arc<Cache>,
}

#[tonic::async_trait]
impl Handler for Charges {
    async fn handle(&self, tx: &mut Transaction, message: &Message) -> Result<()> {
        let (id, command) = (order_id(message)?, message.parse()?);
        // A refund makes this record too. If the charge is still on its way, it then counts as a duplicate.
        let is_first = tx.first_time(&format!("charge/{id}")).await?;
        match command {
            PaymentCommand::Charge { user, cents } if is_first => {
                self.charge(tx, id, user, cents.try_into().map_err(Error::internal)?)
                    .await
            }
            PaymentCommand::Charge { .. } => self.repeat_reply(tx, id).await,
            PaymentCommand::Refund => refund(tx, id).await,
        }
    }

    /// A repeated command has a new id, and needs a reply.
    fn recognises_duplicates(&self) -> bool {
        true
    }
}

impl Charges {
    pub(super) fn new(has_provider: bool) -> Self {
        let replies = Arc::new(Cache::new(REPLY_CACHED_FOR));
        Self {
            has_provider,
            replies,
        }
    }

    async fn repeat_reply(&self, tx: &mut Transaction, id: i64) -> Result<()> {
        let cached = self
            .replies
            .get(&id.to_string(), Box::pin(async { Ok(None) }))
            .await?;
        match cached
            .value
            .and_then(|reply| serde_json::from_slice::<Reply>(&reply).ok())
        {
            Some(reply) => reply.publish(tx, id),
            None => Charge::lock(tx, id)
                .await?
                .map_or(Ok(()), |charge| charge.announce(tx)),
        }
    }

    fn cache_after_commit(&self, tx: &mut Transaction, id: i64, reply: Reply) -> Result<()> {
        let (replies, span) = (self.replies.clone(), Span::current());
        let reply = serde_json::to_vec(&reply).map_err(Error::internal)?;
        tx.after_commit(move || {
            let set = || replies.set(&id.to_string(), reply);
            match span {
                Some(span) => span.in_scope(set),
                None => set(),
            }
        });
        Ok(())
    }

    async fn charge(
        &self,
        tx: &mut Transaction,
        order_id: i64,
        user: String,
        cents: i64,
    ) -> Result<()> {
        let is_external = self.has_provider && cents > 0;
        let take = "UPDATE balances SET cents = cents - ? WHERE user_name = ? AND cents >= ?";
        let (state, due_ms) = if is_external {
            (Held, now_ms())
        } else if cents == 0 || tx.execute(take, values![cents, &user, cents]).await? > 0 {
            (Taken, 0)
        } else {
            (Refused, 0)
        };
        let insert = "INSERT INTO charges (order_id, user_name, cents, state, is_external, wants_refund, failures, due_ms, trace) VALUES (?, ?, ?, ?, ?, 0, 0, ?, ?)";
        let trace = if is_external {
            stored_trace()
        } else {
            String::new()
        };
        tx.execute(
            insert,
            values![order_id, &user, cents, state, is_external, due_ms, &trace],
        )
        .await?;
        let charge = Charge {
            order_id,
            user,
            cents,
            state,
            is_external,
            wants_refund: false,
            failures: 0,
            trace,
        };
        if let Some(reply) = charge.reply() {
            self.cache_after_commit(tx, order_id, reply)?;
        }
        charge.announce(tx)
    }
}

async fn refund(tx: &mut Transaction, id: i64) -> Result<()> {
    let Some(mut charge) = Charge::lock(tx, id).await? else {
        return Reply::Refunded.publish(tx, id);
    };
    charge.wants_refund = true;
    if charge.state == Taken && !charge.is_external {
        let give_back = "UPDATE balances SET cents = cents + ? WHERE user_name = ?";
        tx.execute(give_back, values![charge.cents, &charge.user])
            .await?;
        charge.state = Returned;
    }
    charge.save(tx, now_ms()).await
}
