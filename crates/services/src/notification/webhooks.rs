//! [`Receiver`]: delivers webhooks to one URL, signed as the Standard Webhooks specification says.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_data::{Database, FromRow, murmur2, now_ms, row, values};
use catena_middleware::{Error, Result, web_client::WebClient};
use catena_queue::{Job, Progress};
use catena_telemetry::{metrics::prometheus::IntCounterVec, trace::Tracer};
use http::{Request, Uri, header};
use ring::hmac;

use crate::chain::{CALLS_MAX, Calls, Finished, retry_due, send, web_url};

const KEY_BYTES_MIN: usize = 24;

/// How long a webhook that an instance with other settings has stored can wait for its URL.
pub(super) const ADOPTION_INTERVAL: Duration = Duration::from_secs(10);

/// Stands for a URL in the database, because the path of a webhook is often its password.
pub(super) fn url_hash(url: &str) -> u32 {
    murmur2(url.as_bytes())
}

/// Gives the webhooks of a URL that is no longer in the settings to the URL in its position.
pub(super) struct Adoption {
    pub(super) database: Database,
    pub(super) url_hashes: Vec<u32>,
}

#[tonic::async_trait]
impl Job for Adoption {
    async fn run(&mut self) -> Result<Progress> {
        let known = Vec::from_iter(self.url_hashes.iter().map(u32::to_string)).join(",");
        let adopt = format!(
            "UPDATE order_webhooks SET url_hash = ? WHERE receiver = ? AND url_hash NOT IN ({known})"
        );
        for (receiver, hash) in (1_u32..).zip(&self.url_hashes) {
            let values = values![*hash, receiver];
            self.database.execute(&adopt, values).await?;
        }
        Ok(Progress::Done)
    }
}

pub(super) fn check_urls(urls: &str) -> Result<String, String> {
    catena_text::list(urls).try_for_each(|url| web_url(url).map(drop))?;
    Ok(urls.to_owned())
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

row! {
    struct Webhook {
        id: i64,
        failures: i64,
        event_id: String,
        body: Vec<u8>,
        trace: String = "COALESCE(trace, '')",
    }
}

pub(super) struct Receiver {
    database: Database,
    url_hash: u32,
    url: Uri,
    key: hmac::Key,
    client: WebClient,
    attempts: IntCounterVec,
    /// With the number of earlier failures of each webhook.
    calls: Calls<i64>,
}

impl Receiver {
    pub(super) fn new(
        database: Database,
        url: &str,
        secret: &str,
        attempts: IntCounterVec,
        tracer: Tracer,
    ) -> Result<Self, String> {
        let url_hash = url_hash(url);
        let (url, key) = (web_url(url)?, key(secret)?);
        let client = WebClient::new(&url)?;
        Ok(Self {
            database,
            url_hash,
            url,
            key,
            client,
            attempts,
            calls: Calls::new(tracer, "deliver webhook"),
        })
    }

    fn start_delivery(&mut self, webhook: Webhook) -> Result<()> {
        let (id, body, seconds) = (webhook.event_id, webhook.body, now_ms() / 1000);
        let request = Request::post(&self.url)
            .header(header::CONTENT_TYPE, "application/json")
            .header(
                "webhook-signature",
                signature(&self.key, &id, seconds, &body),
            )
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .body(body.into());
        let call = send(self.client.clone(), request.map_err(Error::internal)?);
        self.calls
            .start(webhook.id, webhook.failures, &webhook.trace, call);
        Ok(())
    }
}

#[tonic::async_trait]
impl Job for Receiver {
    async fn run(&mut self) -> Result<Progress> {
        let due = Webhook::select(&format!(
            "FROM order_webhooks WHERE url_hash = ? AND due_ms <= ? ORDER BY due_ms LIMIT {CALLS_MAX}"
        ));
        let webhooks = self
            .database
            .query(&due, values![self.url_hash, now_ms()])
            .await?;
        for webhook in Webhook::all(&webhooks)? {
            if self.calls.admits(webhook.id) {
                self.start_delivery(webhook)?;
            }
        }
        let results = self.calls.results().await;
        if results.is_empty() {
            return Ok(self.calls.progress());
        }
        let (mut tx, mut last_cause) = (self.database.begin().await?, None);
        for Finished {
            row: id,
            read: failures,
            outcome,
            ..
        } in results
        {
            let cause = match outcome {
                Ok(status) if status.is_success() => None,
                Ok(status) => Some(format!("the status is {status}")),
                Err(cause) => Some(cause),
            };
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
                tx.execute(later, values![retry_due(failures), id]).await?;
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
        Ok(Progress::More)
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
