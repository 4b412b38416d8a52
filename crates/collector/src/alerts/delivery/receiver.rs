//! [`Receiver`]: a URL that gets alerts.

use std::time::Duration;

use bytes::Bytes;
use catena_client::cadence;
use catena_middleware::{Error, web_client::WebClient, webhook::WebhookKeys};
use catena_util::{now_ms, secrets::without_path};
use http::{Method, Request, Response, header, request::Builder};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::{alertmanager, webhook};
use crate::alerts::{Alert, AlertKind, Alerts, Incident, Signal};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A test must end before the request that has asked for it.
const TEST_TIMEOUT: Duration = Duration::from_secs(8);

const NO_ANSWER: &str = "no answer in time";

/// The pause after a failure doubles up to this many intervals: a minute by default.
const PAUSE_MAX: u32 = 6;

/// How long a notification waits for its first attempt. A webhook gets no request unless one is due.
const WEBHOOK_DELAY_MAX: Duration = Duration::from_secs(2);

/// What a receiver expects.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    Webhook,
    Alertmanager,
}

pub(crate) struct Receiver {
    protocol: Protocol,
    url: String,
    client: WebClient,
    /// They sign the notifications of a webhook.
    keys: Option<WebhookKeys>,
    /// How often a webhook is reminded of an open incident.
    pub(super) repeat_interval: Duration,
    status: Mutex<ReceiverStatus>,
}

/// How the last delivery of one collector to a receiver has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReceiverStatus {
    /// The setting and the host, without the secret parts of the URL.
    pub(crate) name: String,
    /// Why it has failed.
    pub(crate) error: Option<String>,
    /// Since when deliveries have failed.
    pub(crate) failing_since_ms: Option<i64>,
}

/// How a delivery without a failure has ended.
pub(super) enum Outcome {
    Done,
    /// No request was sent, so an earlier failure may go on.
    NothingDue,
}

/// Why a delivery has failed. It does not contain the URL, which can be a secret.
pub(super) struct Failure(pub(super) String);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(error.causes().unwrap_or_else(|| error.to_string()))
    }
}

impl Receiver {
    pub(crate) fn new(
        name: &str,
        protocol: Protocol,
        url: &str,
        keys: Option<WebhookKeys>,
        repeat_interval: Duration,
    ) -> Result<Self, String> {
        let client = WebClient::external(&url.parse().map_err(|_| "expected a URL")?)?;
        let status = ReceiverStatus {
            name: format!("{name} {}", without_path(url)),
            error: None,
            failing_since_ms: None,
        };

        let url = url.to_owned();
        Ok(Self {
            protocol,
            url,
            client,
            keys,
            repeat_interval,
            status: Mutex::new(status),
        })
    }

    pub(crate) fn status(&self) -> ReceiverStatus {
        self.status.lock().clone()
    }

    fn set_status(&self, result: &Result<(), Failure>) -> ReceiverStatus {
        let mut status = self.status.lock();
        let since_ms = status.failing_since_ms.unwrap_or_else(now_ms);
        status.failing_since_ms = result.is_err().then_some(since_ms);
        status.error = result.as_ref().err().map(|failure| failure.0.clone());
        status.clone()
    }

    /// Sends an alert that belongs to no real incident.
    pub(crate) async fn test(&self) -> ReceiverStatus {
        let opened_ms = now_ms();
        let alert = Alert {
            detail: "this is a test alert from `catena ctl alerts test`; nothing has failed"
                .to_owned(),
            ..Alert::new(
                AlertKind::Service,
                ("catena-test", ""),
                Signal::Check,
                opened_ms,
            )
        };

        let incident = Incident {
            opened_ms,
            alerts: vec![alert],
            ..Incident::default()
        };

        let send = async {
            match self.protocol {
                Protocol::Webhook => webhook::test(self, &incident).await,
                Protocol::Alertmanager => alertmanager::test(self, &incident).await,
            }
        };
        let result = timeout(TEST_TIMEOUT, send).await;
        self.set_status(&result.unwrap_or_else(|_| Err(Failure(NO_ANSWER.to_owned()))))
    }

    /// Delivers while this collector is active. Never returns.
    pub(crate) async fn deliver(&self, alerts: &Alerts) {
        let (mut pause, mut sent) = (1, alertmanager::Sent::default());
        loop {
            match (self.protocol, pause) {
                (Protocol::Webhook, 1) => {
                    cadence::pause(alerts.interval().min(WEBHOOK_DELAY_MAX)).await
                }
                _ => sleep(alerts.interval() * pause).await,
            }

            let result = match self.protocol {
                // The collector that has taken over retries the delivery, and reports the result.
                _ if !alerts.is_active() && pause > 1 => Ok(Outcome::Done),
                _ if !alerts.is_active() => Ok(Outcome::NothingDue),
                Protocol::Webhook => Box::pin(webhook::update(self, alerts)).await,
                Protocol::Alertmanager => {
                    Box::pin(alertmanager::update(self, alerts, &mut sent)).await
                }
            };

            if matches!(result, Ok(Outcome::NothingDue)) {
                pause = 1;
                continue;
            }

            let result = result.map(|_| ());
            self.set_status(&result);
            if let (Err(Failure(cause)), 1) = (&result, pause) {
                let (receiver, host) = (self.protocol, without_path(&self.url));
                tracing::warn!(
                    ?receiver,
                    host,
                    cause,
                    "cannot deliver alerts; trying again"
                );
            }
            pause = result.map_or((2 * pause).min(PAUSE_MAX), |()| 1);
        }
    }

    /// Sends JSON to a path below the URL, and returns the body of a successful response.
    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<Bytes, Failure> {
        accepted(self.send(Method::POST, path, body.to_string()).await?)
    }

    /// Sends a notification to a webhook. `id` is the same if it is sent again.
    pub(super) async fn notify(&self, id: &str, body: &Value) -> Result<Bytes, Failure> {
        let (mut request, body) = (Request::post(&self.url), body.to_string());
        if let Some(keys) = &self.keys {
            request = keys.sign(request, id, body.as_bytes());
        }
        accepted(self.exchange(request, body).await?)
    }

    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Response<Bytes>, Failure> {
        let url = format!("{}{path}", self.url.trim_end_matches('/'));
        self.exchange(Request::builder().method(method).uri(url), body)
            .await
    }

    async fn exchange(&self, request: Builder, body: String) -> Result<Response<Bytes>, Failure> {
        let request = request.header(header::CONTENT_TYPE, "application/json");
        let request = request.body(body.into()).map_err(Error::internal)?;
        let response = timeout(TIMEOUT, self.client.send(request)).await;
        let response = response.unwrap_or_else(|_| Err(NO_ANSWER.to_owned()));
        response.map_err(Failure)
    }
}

/// The body of a successful response.
pub(super) fn accepted(response: Response<Bytes>) -> Result<Bytes, Failure> {
    match response.status() {
        status if status.is_success() => Ok(response.into_body()),
        status => Err(Failure(format!("the receiver answered {status}"))),
    }
}
