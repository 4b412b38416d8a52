//! [`Receiver`]: a URL that gets alerts.

use std::time::Duration;

use bytes::Bytes;
use catena_data::now_ms;
use catena_middleware::{Error, web_client::WebClient};
use http::{Method, Request, Response, header};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::{alertmanager, webhook};
use crate::alerts::Alerts;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after a failure doubles up to this many intervals: a minute by default.
const PAUSE_MAX: u32 = 6;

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
}

/// Why a delivery has failed. It does not contain the URL, which can be a secret.
pub(super) struct Failure(pub(super) String);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(error.causes().unwrap_or_else(|| error.to_string()))
    }
}

impl Receiver {
    pub(crate) fn new(protocol: Protocol, url: &str) -> Result<Self, String> {
        let client = WebClient::new(&url.parse().map_err(|_| "expected a URL")?)?;
        let url = url.to_owned();
        Ok(Self {
            protocol,
            url,
            client,
        })
    }

    /// Delivers while this collector has the lease. Never returns.
    pub(crate) async fn deliver(self, alerts: Alerts) {
        let mut pause = 1;
        loop {
            sleep(alerts.interval() * pause).await;
            let result = Box::pin(self.update(&alerts)).await;
            if let (Err(Failure(cause)), 1) = (&result, pause) {
                let receiver = self.protocol;
                tracing::warn!(?receiver, cause, "cannot deliver alerts; trying again");
            }
            pause = result.map_or((2 * pause).min(PAUSE_MAX), |()| 1);
        }
    }

    async fn update(&self, alerts: &Alerts) -> Result<(), Failure> {
        match self.protocol {
            _ if !alerts.storage.holds_lease_at(now_ms()).await? => Ok(()),
            Protocol::Webhook => webhook::update(self, &alerts.storage).await,
            Protocol::Alertmanager => alertmanager::update(self, &alerts.storage).await,
        }
    }

    /// Sends JSON to a path below the URL, and returns the body of a successful response.
    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<Bytes, Failure> {
        let response = self.send(Method::POST, path, body.to_string()).await?;
        match response.status() {
            status if status.is_success() => Ok(response.into_body()),
            status => Err(Failure(format!("the receiver answered {status}"))),
        }
    }

    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Response<Bytes>, Failure> {
        let url = match path {
            "" => self.url.clone(),
            _ => format!("{}{path}", self.url.trim_end_matches('/')),
        };
        let request = Request::builder().method(method).uri(url);
        let request = request.header(header::CONTENT_TYPE, "application/json");
        let request = request.body(body.into()).map_err(Error::internal)?;
        let response = timeout(TIMEOUT, self.client.send(request)).await;
        let response = response.unwrap_or_else(|_| Err("no answer in time".to_owned()));
        response.map_err(Failure)
    }
}
