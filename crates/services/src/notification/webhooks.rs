//! [`Receiver`]: delivers webhooks to one URL, signed as the Standard Webhooks specification says.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_data::{Database, Row, now_ms, values};
use catena_middleware::{Error, Result, web_client::WebClient};
use catena_queue::{Job, Progress};
use catena_telemetry::metrics::prometheus::IntCounterVec;
use futures_util::future::join_all;
use http::{Request, Uri, header};
use ring::hmac;
use tokio::time::timeout;

use crate::chain::{retry_due, web_url};

/// The most calls to one receiver at a time.
const CALLS_MAX: usize = 32;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

const KEY_BYTES_MIN: usize = 24;

pub(super) fn check_urls(urls: &str) -> Result<String, String> {
    catena_text::list(urls).try_for_each(|url| web_url(url).map(drop))?;
    Ok(urls.to_owned())
}

/// The path of a webhook is often its password.
pub(super) fn without_paths(urls: &str) -> String {
    let shown = |url| match web_url(url).map(Uri::into_parts) {
        Ok(http::uri::Parts {
            scheme: Some(scheme),
            authority: Some(host),
            ..
        }) => format!("{scheme}://{host}/***"),
        Ok(_) | Err(_) => "***".to_owned(),
    };
    catena_text::list(urls)
        .map(shown)
        .collect::<Vec<_>>()
        .join(",")
}

/// The key in a secret. An empty secret is not set.
pub(super) fn key(secret: &str) -> Result<hmac::Key, String> {
    let bytes = BASE64_STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(secret));
    let bytes = bytes
        .ok()
        .filter(|bytes| bytes.len() >= KEY_BYTES_MIN || secret.is_empty());
    let bytes = bytes.ok_or(
        "expected at least 24 bytes in base64, such as the output of `openssl rand -base64 32`",
    )?;
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

fn signature(key: &hmac::Key, id: &str, seconds: i64, body: &[u8]) -> String {
    let signed = [format!("{id}.{seconds}.").as_bytes(), body].concat();
    format!("v1,{}", BASE64_STANDARD.encode(hmac::sign(key, &signed)))
}

pub(super) struct Receiver {
    database: Database,
    number: u32,
    url: Uri,
    key: hmac::Key,
    client: WebClient,
    attempts: IntCounterVec,
}

impl Receiver {
    pub(super) fn new(
        database: Database,
        number: u32,
        url: &str,
        secret: &str,
        attempts: IntCounterVec,
    ) -> Result<Self, String> {
        let (url, key) = (web_url(url)?, key(secret)?);
        let client = WebClient::new(&url)?;
        Ok(Self {
            database,
            number,
            url,
            key,
            client,
            attempts,
        })
    }

    /// Returns the cause of a failure.
    async fn deliver(&self, webhook: &Row) -> Result<Option<String>> {
        let (id, body, seconds) = (webhook.text(2)?, webhook.bytes(3)?, now_ms() / 1000);
        let request = Request::post(&self.url)
            .header(header::CONTENT_TYPE, "application/json")
            .header(
                "webhook-signature",
                signature(&self.key, &id, seconds, &body),
            )
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .body(body.into());
        Ok(
            match timeout(
                CALL_TIMEOUT,
                self.client.send(request.map_err(Error::internal)?),
            )
            .await
            {
                Ok(Ok(response)) if response.status().is_success() => None,
                Ok(Ok(response)) => Some(format!("the status is {}", response.status())),
                Ok(Err(cause)) => Some(cause),
                Err(_elapsed) => Some("no answer in time".to_owned()),
            },
        )
    }
}

#[tonic::async_trait]
impl Job for Receiver {
    async fn run(&mut self) -> Result<Progress> {
        let due = format!(
            "SELECT id, failures, event_id, body FROM order_webhooks WHERE receiver = ? AND due_ms <= ? ORDER BY due_ms LIMIT {CALLS_MAX}"
        );
        let webhooks = self
            .database
            .query(&due, values![self.number, now_ms()])
            .await?;
        if webhooks.is_empty() {
            return Ok(Progress::Idle);
        }
        let results = join_all(webhooks.iter().map(|webhook| self.deliver(webhook))).await;
        let (mut tx, mut last_cause) = (self.database.begin().await?, None);
        for (webhook, result) in webhooks.iter().zip(results) {
            let (id, cause) = (
                webhook.integer(0)?,
                result.unwrap_or_else(|error| Some(format!("{error:?}"))),
            );
            self.attempts
                .with_label_values(&[if cause.is_some() {
                    "failed"
                } else {
                    "delivered"
                }])
                .inc();
            if cause.is_some() {
                let later =
                    "UPDATE order_webhooks SET failures = failures + 1, due_ms = ? WHERE id = ?";
                tx.execute(later, values![retry_due(webhook.integer(1)?), id])
                    .await?;
                last_cause = cause;
            } else {
                tx.execute("DELETE FROM order_webhooks WHERE id = ?", values![id])
                    .await?;
            }
        }
        tx.commit().await?;
        if let Some(cause) = last_cause {
            tracing::warn!(
                host = self.url.host(),
                cause,
                "cannot deliver webhooks; they will be repeated"
            );
        }
        Ok(Progress::of(webhooks.len(), CALLS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are those of the specification's reference libraries.
    #[test]
    fn signatures_follow_standard_webhooks() {
        let key = key("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let signature = signature(
            &key,
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            1_614_265_330,
            br#"{"test": 2432232314}"#,
        );
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }
}
