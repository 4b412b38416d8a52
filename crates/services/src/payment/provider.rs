//! [`Provider`]: charges and refunds through an HTTP payment provider.
//!
//! A charge whose result is unknown is repeated with the same idempotency key until the provider
//! answers, even if its order was cancelled meanwhile. Only then is it refunded. Otherwise, a request
//! that was still on its way could charge the user after the refund.

use catena_data::{Database, FromRow, now_ms, values};
use catena_middleware::{Error, Result, web_client::WebClient};
use catena_queue::{Job, Progress};
use catena_telemetry::trace::Tracer;
use http::{Request, StatusCode, header};
use serde_json::json;

use super::charges::Charge;
use crate::chain::{
    CALLS_MAX, Calls,
    EntryState::{self, Held, Refused, Returned, Taken},
    Finished, Outcome, retry_due, send, web_url,
};

pub(super) const SIGNAL: &str = "charges";

pub(super) fn check_url(url: &str) -> Result<String, String> {
    match url.is_empty() || web_url(url)?.query().is_none() {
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
        let client = WebClient::new(&web_url(url)?)?;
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
        self.calls.start(
            id,
            charge.state,
            &charge.trace,
            send(self.client.clone(), request),
        );
        Ok(())
    }
}

/// The state of a charge after a call.
fn next_state(state: EntryState, outcome: Outcome) -> Result<EntryState, String> {
    match (outcome?, state) {
        (StatusCode::OK | StatusCode::CREATED | StatusCode::NO_CONTENT, Held) => Ok(Taken),
        (StatusCode::OK | StatusCode::CREATED | StatusCode::NO_CONTENT, _) => Ok(Returned),
        (StatusCode::PAYMENT_REQUIRED, Held) => Ok(Refused),
        (status, _) => Err(format!("the status is {status}")),
    }
}

#[tonic::async_trait]
impl Job for Provider {
    async fn run(&mut self) -> Result<Progress> {
        let due = Charge::select(&format!(
            "FROM charges WHERE due_ms BETWEEN 1 AND ? ORDER BY due_ms LIMIT {CALLS_MAX}"
        ));
        for row in self.database.query(&due, values![now_ms()]).await? {
            let charge = Charge::from_row(&row)?;
            if self.calls.admits(charge.order_id) {
                self.call(&charge)?;
            }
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
            let Some(mut charge) = Charge::lock(&mut tx, id)
                .await?
                .filter(|charge| charge.state == state)
            else {
                continue;
            };
            let due_ms = match next_state(state, outcome) {
                Ok(state) => {
                    (charge.state, charge.failures) = (state, 0);
                    now_ms()
                }
                Err(cause) => {
                    tracing::warn!(
                        order = charge.order_id.to_string(),
                        cause,
                        "a call to the payment provider has failed; it will be repeated"
                    );
                    charge.failures += 1;
                    retry_due(charge.failures - 1)
                }
            };
            span.scope(charge.save(&mut tx, due_ms)).await?;
        }
        tx.commit().await?;
        Ok(Progress::More)
    }
}
