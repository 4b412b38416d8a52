//! [`Provider`]: charges and refunds through an HTTP payment provider.
//!
//! A charge whose result is unknown is repeated with the same idempotency key until the provider
//! answers, even if its order was cancelled meanwhile. Only then is it refunded. Otherwise, a request
//! that was still on its way could charge the user after the refund.

use std::time::Duration;

use catena_data::{Database, now_ms, values};
use catena_middleware::{Result, web_client::WebClient};
use catena_queue::{Job, Progress};
use futures_util::future::join_all;
use http::{Request, StatusCode, header};
use serde_json::json;
use tokio::time::timeout;

use super::charges::{Charge, READ};
use crate::chain::{
    entries::{HELD, REFUSED, RETURNED, TAKEN},
    retry_due, web_url,
};

pub(super) const SIGNAL: &str = "charges";

/// The most calls at a time.
const CALLS_MAX: usize = 64;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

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
}

impl Provider {
    pub(super) fn new(
        database: Database,
        url: &str,
        token: Option<String>,
    ) -> Result<Self, String> {
        let client = WebClient::new(&web_url(url)?)?;
        let url = url.trim_end_matches('/').to_owned();
        Ok(Self {
            database,
            client,
            url,
            token,
        })
    }

    /// Makes the next call for a charge, and returns its new state.
    async fn call(&self, charge: &Charge) -> Result<i64, String> {
        let (path, id) = (
            if charge.state == HELD {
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
            .map_err(|error| error.to_string())?;
        let response = timeout(CALL_TIMEOUT, self.client.send(request)).await;
        match (
            response.map_err(|_| "no answer in time")??.status(),
            charge.state,
        ) {
            (StatusCode::OK | StatusCode::CREATED | StatusCode::NO_CONTENT, HELD) => Ok(TAKEN),
            (StatusCode::OK | StatusCode::CREATED | StatusCode::NO_CONTENT, _) => Ok(RETURNED),
            (StatusCode::PAYMENT_REQUIRED, HELD) => Ok(REFUSED),
            (status, _) => Err(format!("the status is {status}")),
        }
    }
}

#[tonic::async_trait]
impl Job for Provider {
    async fn run(&mut self) -> Result<Progress> {
        let due = format!("{READ} WHERE due_ms BETWEEN 1 AND ? ORDER BY due_ms LIMIT {CALLS_MAX}");
        let rows = self.database.query(&due, values![now_ms()]).await?;
        let charges: Vec<Charge> = rows.iter().map(Charge::from_row).collect::<Result<_>>()?;
        if charges.is_empty() {
            return Ok(Progress::Idle);
        }
        let results = join_all(charges.iter().map(|charge| self.call(charge))).await;
        let mut tx = self.database.begin().await?;
        for (called, result) in charges.iter().zip(results) {
            // Another instance may have stored a result meanwhile.
            let Some(mut charge) = Charge::lock(&mut tx, called.order_id)
                .await?
                .filter(|charge| charge.state == called.state)
            else {
                continue;
            };
            let due_ms = match result {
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
                    retry_due(called.failures)
                }
            };
            charge.save(&mut tx, due_ms).await?;
        }
        tx.commit().await?;
        Ok(Progress::of(charges.len(), CALLS_MAX))
    }
}
