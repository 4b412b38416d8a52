//! [`Provider`]: charges and refunds through an HTTP payment provider.
//!
//! A charge whose result is unknown is repeated with the same idempotency key until the provider
//! answers, even if its order was cancelled meanwhile. Only then is it refunded. Otherwise, a request
//! that was still on its way could charge the user after the refund.
//!
//! A final refusal ends a charge. If an earlier attempt had an unknown result, that attempt may have
//! charged the user, so it is refunded. The audit reports each refund that the provider refuses.

use catena_data::{Access, Database, FromRow, Transaction, now_ms, values};
use catena_middleware::{Error, Result, web_client::WebClient};
use catena_queue::{Job, Progress};
use catena_telemetry::trace::Tracer;
use http::{Request, StatusCode, header};
use serde_json::json;

use super::charge::Charge;
use crate::chain::{
    CALLS_MAX, Calls,
    EntryState::{self, Held, Refused, Returned, Taken},
    Finished, Outcome,
    messages::Reply,
    retry_due, send, web_url,
};

pub(super) const SIGNAL: &str = "charges";

/// The value of `--payment-provider` that changes from a provider to balances.
pub(super) const NONE: &str = "none";

pub(super) fn check_url(url: &str) -> Result<String, String> {
    match url.is_empty() || url == NONE || web_url(url)?.query().is_none() {
        true => Ok(url.to_owned()),
        false => Err("expected a URL without a query".to_owned()),
    }
}

pub(super) fn check_token(token: &str) -> Result<String, String> {
    match token.bytes().all(|byte| byte.is_ascii_graphic()) {
        true => Ok(token.to_owned()),
        false => Err("expected ASCII text without spaces".to_owned()),
    }
}

/// Whether the newest charge went to a provider. It does not wait for the admission of the database.
pub(super) async fn was_used(database: &Database) -> Result<bool> {
    let last = Charge::select("FROM charges ORDER BY order_id DESC LIMIT 1");
    let database = database.patient();
    let mut session = database.acquire(Access::Read).await?;
    let last = Charge::first(&session.query(&last, values![]).await?)?;
    Ok(last.is_some_and(|charge| charge.is_external))
}

pub(super) struct Provider {
    database: Database,
    client: WebClient,
    url: String,
    token: Option<String>,
    /// With the state of each charge at the start of its call.
    calls: Calls<EntryState>,
}

impl Provider {
    pub(super) fn new(
        database: Database,
        url: &str,
        token: Option<String>,
        tracer: Tracer,
    ) -> Result<Self, String> {
        let client = WebClient::external(&web_url(url)?)?;
        let url = url.trim_end_matches('/').to_owned();
        Ok(Self {
            database,
            client,
            url,
            token,
            calls: Calls::new(tracer, "settle charge"),
        })
    }

    /// Starts the next call for a charge.
    fn call(&mut self, charge: &Charge) -> Result<()> {
        let (path, id) = (
            if charge.state == Held {
                "charges"
            } else {
                "refunds"
            },
            charge.order_id,
        );

        let mut request = Request::post(format!("{}/{path}", self.url))
            .header(header::CONTENT_TYPE, "application/json")
            .header("idempotency-key", format!("{path}-{id}"));
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }

        let body = json!({"order_id": id.to_string(), "user": charge.user, "cents": charge.cents});
        let request = request
            .body(body.to_string().into())
            .map_err(Error::internal)?;
        let is_result: fn(u16) -> bool = match charge.state {
            Held => |status| matches!(status, 200 | 201 | 204 | 400 | 402 | 422),
            Refused => |status| matches!(status, 200 | 201 | 204 | 404),
            _ => |status| matches!(status, 200 | 201 | 204),
        };
        self.calls.start(
            id,
            charge.state,
            &charge.trace,
            send(self.client.clone(), request, is_result),
        );
        Ok(())
    }
}

/// An attempt is stored before its call, because a crash leaves its result unknown too.
async fn count_attempts(database: &Database, charges: &[Charge]) -> Result<()> {
    let held = Vec::from_iter(charges.iter().filter(|charge| charge.state == Held));
    if held.is_empty() {
        return Ok(());
    }
    let mut tx = database.begin().await?;
    for charge in held {
        let count = "UPDATE charges SET attempts = attempts + 1 WHERE order_id = ?";
        tx.execute(count, values![charge.order_id]).await?;
    }
    tx.commit().await
}

/// Stores the outcome of a call, and replies to the order service.
async fn finish(tx: &mut Transaction, mut charge: Charge, outcome: Outcome) -> Result<()> {
    let outcome = outcome.map(|response| response.status());
    let (order, earlier_reply) = (charge.order_id.to_string(), charge.reply());
    let (failures, mut due_ms) = (std::mem::take(&mut charge.failures), now_ms());
    match (outcome.as_ref().map(StatusCode::as_u16), charge.state) {
        (Ok(200 | 201 | 204), Held) => charge.state = Taken,
        (Ok(200 | 201 | 204), _) => charge.state = Returned,
        (Ok(400 | 402 | 422), Held) => {
            charge.state = Refused;
            // The previous release counts only failures.
            charge.attempts = charge.attempts.max(failures + 1);
        }
        // No attempt has charged the user.
        (Ok(404), Refused) => charge.attempts = 0,
        (Ok(status @ (400 | 402 | 422)), state) => {
            tracing::error!(
                order,
                status,
                "the payment provider refuses a refund; see `catena ctl reconcile`"
            );
            (charge.is_refund_refused, due_ms) = (true, 0);
            if state == Taken {
                Reply::RefundRefused.publish(tx, charge.order_id)?;
            }
        }
        _ => {
            let cause = outcome.map_or_else(|cause| cause, |code| format!("the status is {code}"));
            tracing::warn!(
                order,
                cause,
                "a call to the payment provider has failed; it will be repeated"
            );
            (charge.failures, due_ms) = (failures + 1, retry_due(failures));
        }
    }

    charge.save(tx, due_ms).await?;
    match charge.reply() == earlier_reply {
        true => Ok(()),
        false => charge.send_reply(tx),
    }
}

#[tonic::async_trait]
impl Job for Provider {
    async fn run(&mut self) -> Result<Progress> {
        let due = Charge::select(&format!(
            "FROM charges WHERE due_ms BETWEEN 1 AND ? ORDER BY due_ms LIMIT {CALLS_MAX}"
        ));
        let mut charges = Charge::all(&self.database.query(&due, values![now_ms()]).await?)?;
        charges.retain(|charge| self.calls.admits(charge.order_id));
        charges.truncate(self.calls.room());
        count_attempts(&self.database, &charges).await?;

        for charge in &charges {
            self.call(charge)?;
        }

        let results = self.calls.results().await;
        if results.is_empty() {
            return Ok(self.calls.progress());
        }

        let mut tx = self.database.begin().await?;
        for Finished {
            row: id,
            read: state,
            outcome,
            span,
        } in results
        {
            // Another instance may have stored a result meanwhile.
            let Some(charge) = Charge::lock(&mut tx, id)
                .await?
                .filter(|charge| charge.state == state)
            else {
                continue;
            };
            span.scope(finish(&mut tx, charge, outcome)).await?;
        }
        tx.commit().await?;
        Ok(Progress::More)
    }
}
