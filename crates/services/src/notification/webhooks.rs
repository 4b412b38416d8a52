//! [`Receiver`]: delivers webhooks to one URL, signed as the Standard Webhooks specification says.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use catena_app::{Problem, module::retry_after};
use catena_data::{Database, FromRow, millis, murmur2, now_ms, row, values};
use catena_middleware::{Error, Result, web_client::WebClient, webhook::WebhookKeys};
use catena_queue::{Job, Progress};
use catena_telemetry::{metrics::prometheus::IntCounterVec, trace::Tracer};
use http::{Request, Response, Uri, header};

use crate::chain::{CALLS_MAX, Calls, Finished, retry_due, send, web_url};

/// The longest `Retry-After` that is followed, so that a wrong one does not let webhooks expire.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// How long a webhook that an instance with other settings has stored can wait for its URL.
pub(super) const ADOPTION_INTERVAL: Duration = Duration::from_secs(10);

/// Longer than a restart of a receiver takes.
const OVERDUE_AFTER: Duration = Duration::from_secs(30);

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

/// Counts the webhooks that are still not delivered after [`OVERDUE_AFTER`].
pub(super) struct Overdue {
    pub(super) database: Database,
    pub(super) count: Arc<AtomicU64>,
}

impl Overdue {
    pub(super) fn problem(&self) -> Problem {
        let count = self.count.clone();
        Problem {
            subject: "undelivered webhooks",
            advice: "they are retried; the log has the receiver's answer, and --notification-webhooks its URL",
            count: Box::new(move || count.load(Ordering::Relaxed)),
        }
    }
}

#[tonic::async_trait]
impl Job for Overdue {
    async fn run(&mut self) -> Result<Progress> {
        let select = "SELECT COUNT(*) FROM order_webhooks WHERE created_ms < ?";
        let rows = self
            .database
            .query(select, values![now_ms() - millis(OVERDUE_AFTER)])
            .await?;
        let count = rows.first().map_or(Ok(0), |row| row.integer(0))?;
        self.count.store(count.unsigned_abs(), Ordering::Relaxed);
        Ok(Progress::Done)
    }
}

pub(super) fn check_urls(urls: &str) -> Result<String, String> {
    catena_text::list(urls).try_for_each(|url| web_url(url).map(drop))?;
    Ok(urls.to_owned())
}

pub(super) fn check_secrets(secrets: &str) -> Result<String, String> {
    catena_text::list(secrets).try_for_each(|it| WebhookKeys::parse(it).map(drop))?;
    Ok(secrets.to_owned())
}

/// Each URL with its keys. `secrets` has one entry for all URLs, or one for each.
pub(super) fn with_keys<'a>(
    urls: &'a str,
    secrets: &str,
) -> Result<Vec<(&'a str, WebhookKeys)>, String> {
    let urls = Vec::from_iter(catena_text::list(urls));
    let keys = catena_text::list(secrets).map(WebhookKeys::parse);
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    if urls.is_empty() != keys.is_empty() {
        return Err("--notification-webhooks and --notification-webhook-secret belong together: set both, or neither".to_owned());
    }
    if keys.len() > 1 && keys.len() != urls.len() {
        let (keys, urls) = (keys.len(), urls.len());
        return Err(format!(
            "--notification-webhook-secret has {keys} entries, but --notification-webhooks has {urls}: give one secret for all URLs, or one for each"
        ));
    }
    Ok(urls.into_iter().zip(keys.into_iter().cycle()).collect())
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
    keys: WebhookKeys,
    /// No delivery starts before this time, because the receiver has asked for that.
    paused_until_ms: i64,
    client: WebClient,
    attempts: IntCounterVec,
    /// With the number of earlier failures of each webhook.
    calls: Calls<i64>,
}

impl Receiver {
    pub(super) fn new(
        database: Database,
        url: &str,
        keys: WebhookKeys,
        attempts: IntCounterVec,
        tracer: Tracer,
    ) -> Result<Self, String> {
        let url_hash = url_hash(url);
        let url = web_url(url)?;
        let client = WebClient::external(&url)?;
        Ok(Self {
            database,
            url_hash,
            url,
            keys,
            paused_until_ms: 0,
            client,
            attempts,
            calls: Calls::new(tracer, "deliver webhook"),
        })
    }

    fn start_delivery(&mut self, webhook: Webhook) -> Result<()> {
        let request = Request::post(&self.url).header(header::CONTENT_TYPE, "application/json");
        let request = self.keys.sign(request, &webhook.event_id, &webhook.body);
        let request = request.body(webhook.body.into());
        let call = send(
            self.client.clone(),
            request.map_err(Error::internal)?,
            |status| matches!(status, 200..300),
        );
        self.calls
            .start(webhook.id, webhook.failures, &webhook.trace, call);
        Ok(())
    }

    /// Pauses as a refusal asks. Returns the earliest time for the next attempt of its webhook, which
    /// also applies after a restart.
    fn pause_after(&mut self, refusal: &Response<()>) -> i64 {
        let pause = retry_after(refusal.headers()).unwrap_or_default();
        let earliest = now_ms() + millis(pause.min(RETRY_AFTER_MAX));
        self.paused_until_ms = self.paused_until_ms.max(earliest);
        earliest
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
            if self.paused_until_ms <= now_ms() && self.calls.admits(webhook.id) {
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
            let mut due_ms = retry_due(failures);
            let cause = match outcome {
                Ok(response) if response.status().is_success() => None,
                Ok(refusal) => {
                    due_ms = due_ms.max(self.pause_after(&refusal));
                    Some(format!("the status is {}", refusal.status()))
                }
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
                tx.execute(later, values![due_ms, id]).await?;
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
