//! [`Charges`]: handles the commands of the order service.

use std::{sync::Arc, time::Duration};

use catena_data::{Cache, Message, Transaction, now_ms, values};
use catena_middleware::{Error, Result};
use catena_queue::Handler;
use catena_telemetry::trace::Span;

use super::charge::Charge;
use crate::chain::{
    EntryState::{Refused, Returned, Taken},
    messages::{PaymentCommand, RefundDetail, Reply, detail, order_id},
};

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
        let PaymentCommand::Charge { user, cents, again } = command else {
            let detail = detail(message).unwrap_or_default();
            return self.refund(tx, id, detail, is_first).await;
        };
        if !is_first
            && !again
            && let Some(reply) = self.cached_reply(id).await?
        {
            return reply.publish(tx, id);
        }

        // The barrier forgets a charge after some days, so its row counts too.
        match Charge::lock(tx, id).await? {
            None if is_first => {}
            None => return Reply::Refunded.publish(tx, id),
            // The balance may be enough by now.
            Some(Charge {
                state: Refused,
                is_external: false,
                wants_refund: false,
                ..
            }) if again => {
                let delete = "DELETE FROM charges WHERE order_id = ?";
                tx.execute(delete, values![id]).await?;
            }
            Some(charge) => return charge.send_reply(tx),
        }

        let mut charge = Charge::new(id, user, cents.try_into().map_err(Error::internal)?);
        charge.attempts = again.into();
        self.charge(tx, charge).await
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

    async fn cached_reply(&self, id: i64) -> Result<Option<Reply>> {
        let key = id.to_string();
        let cached = self.replies.get(&key, Box::pin(async { Ok(None) })).await?;
        Ok(cached
            .value
            .and_then(|reply| serde_json::from_slice(&reply).ok()))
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

    async fn charge(&self, tx: &mut Transaction, mut charge: Charge) -> Result<()> {
        if self.uses_provider(charge.cents) {
            return charge.insert(tx).await;
        }
        let take = "UPDATE balances SET cents = cents - ? WHERE user_name = ? AND cents >= ?";
        let values = values![charge.cents, &charge.user, charge.cents];
        let is_paid = charge.cents == 0 || tx.execute(take, values).await? > 0;
        let (state, reply) = match is_paid {
            true => (Taken, Reply::Charged),
            false => (Refused, Reply::Declined),
        };
        (charge.state, charge.is_external, charge.attempts) = (state, false, 0);
        charge.insert(tx).await?;
        self.cache_after_commit(tx, charge.order_id, reply)?;
        reply.publish(tx, charge.order_id)
    }

    fn uses_provider(&self, cents: i64) -> bool {
        self.has_provider && cents > 0
    }

    async fn refund(
        &self,
        tx: &mut Transaction,
        id: i64,
        detail: RefundDetail,
        is_first: bool,
    ) -> Result<()> {
        let mut charge = match (Charge::lock(tx, id).await?, detail.charge) {
            (Some(charge), _) => charge,
            // A restore may have lost the charge, while the provider has kept the money.
            (None, Some((user, cents))) if is_first && self.uses_provider(cents) => {
                let mut lost = Charge::new(id, user, cents);
                lost.attempts = 1;
                lost.insert(tx).await?;
                lost
            }
            (None, _) => return Reply::Refunded.publish(tx, id),
        };

        charge.wants_refund = true;
        if charge.state == Taken && !charge.is_external {
            let give_back = "UPDATE balances SET cents = cents + ? WHERE user_name = ?";
            tx.execute(give_back, values![charge.cents, &charge.user])
                .await?;
            charge.state = Returned;
        } else if detail.is_settled && (charge.is_refund_refused || charge.is_in_doubt()) {
            charge.state = Returned;
        }
        charge.save(tx, now_ms()).await?;
        charge.send_reply(tx)
    }
}
