//! [`Receiver`]: a URL that gets alerts.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_client::cadence;
use catena_middleware::{Error, web_client::WebClient, webhook::WebhookKeys};
use catena_util::secrets::without_path;
use http::{Method, Request, Response, header, request::Builder};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::{alertmanager, webhook};
use crate::alerts::Alerts;

const TIMEOUT: Duration = Duration::from_secs(10);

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
        protocol: Protocol,
        url: &str,
        keys: Option<WebhookKeys>,
    ) -> Result<Self, String> {
        let client = WebClient::new(&url.parse().map_err(|_| "expected a URL")?)?;
        let url = url.to_owned();
        Ok(Self {
            protocol,
            url,
            client,
            keys,
        })
    }

    /// Delivers while this collector is active. Never returns.
    pub(crate) async fn deliver(self, alerts: Arc<Alerts>) {
        let (mut pause, mut sent) = (1, alertmanager::Sent::default());
        loop {
            match (self.protocol, pause) {
                (Protocol::Webhook, 1) => {
                    cadence::pause(alerts.interval().min(WEBHOOK_DELAY_MAX)).await
                }
                _ => sleep(alerts.interval() * pause).await,
            }
            let result = match self.protocol {
                _ if !alerts.is_active() => Ok(()),
                Protocol::Webhook => Box::pin(webhook::update(&self, &alerts)).await,
                Protocol::Alertmanager => {
                    Box::pin(alertmanager::update(&self, &alerts, &mut sent)).await
                }
            };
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
        let response = response.unwrap_or_else(|_| Err("no answer in time".to_owned()));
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
