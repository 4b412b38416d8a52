//! [`Client`]: requests to one collector.

use std::sync::Arc;

use bytes::Bytes;
use catena_app::{App, module::SharedKey};
use catena_exporter::{CollectorClient, KEY_HEADER};
use catena_middleware::{Error, Reason, Result, reasons};
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::fan_out::FanOut;
use crate::access::{is_change, query_key};

static NO_COLLECTOR: Reason = Reason::new(
    503,
    "NO_COLLECTOR",
    "无法连接采集器，请用 `catena run collector` 启动",
    "cannot reach a collector: `catena run collector` starts one",
);

/// A client of the collector. Each module adds the methods for its queries.
#[derive(Clone)]
pub struct Client {
    pub(super) collector: CollectorClient,
    key: SharedKey,
    /// Read only if the collector asks for it, so that queries work while the store is down.
    known_key: Arc<Mutex<Option<HeaderValue>>>,
    pub(super) fan_out: Arc<FanOut>,
}

impl Client {
    /// Finds the collector in the registry of `app`.
    pub fn new(app: &App) -> Self {
        Self {
            collector: CollectorClient::new(app.registry(), app.channel_options(), |_| {}),
            key: query_key(app),
            known_key: Arc::default(),
            fan_out: Arc::new(FanOut::new(app)),
        }
    }

    /// Succeeds if the collector answers at all.
    pub(super) async fn probe(&self) -> Result<()> {
        Box::pin(self.exchange(&Method::GET, "/readyz", &Bytes::new()))
            .await
            .map(drop)
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let body = self.send(Method::GET, path, Bytes::new()).await?;
        serde_json::from_slice(&body).map_err(Error::internal)
    }

    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T> {
        let body = serde_json::to_vec(body).map_err(Error::internal)?;
        let body = self.send(Method::POST, path, body.into()).await?;
        serde_json::from_slice(&body).map_err(Error::internal)
    }

    /// Returns the body of a successful response.
    pub(crate) async fn send(&self, method: Method, path: &str, body: Bytes) -> Result<Bytes> {
        if is_change(&method, path) {
            // The audit log would record the refusal of a change without the key.
            self.exchange_with_key(&Method::GET, "/v1/silences", &Bytes::new())
                .await?;
        }

        let response = self.exchange_with_key(&method, path, &body).await?;
        let reason = match response.status() {
            status if status.is_success() => return Ok(response.into_body()),
            StatusCode::BAD_REQUEST => &reasons::BAD_REQUEST,
            StatusCode::FORBIDDEN => &reasons::PERMISSION_DENIED,
            StatusCode::NOT_FOUND => &reasons::NOT_FOUND,
            StatusCode::GATEWAY_TIMEOUT => &reasons::DEADLINE_EXCEEDED,
            _ => &reasons::UNAVAILABLE,
        };

        let error: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        Err(match error["message"].as_str() {
            Some(message) => Error::of(reason).with_message(message.to_owned()),
            None => Error::of(reason),
        })
    }

    /// Reads the key, and repeats the request, if the collector refuses it.
    async fn exchange_with_key(
        &self,
        method: &Method,
        path: &str,
        body: &Bytes,
    ) -> Result<Response<Bytes>> {
        let response = self.exchange(method, path, body).await?;
        if response.status() != StatusCode::FORBIDDEN {
            return Ok(response);
        }
        let key = HeaderValue::from_bytes(&self.key.value().await?);
        *self.known_key.lock() = key.ok();
        self.exchange(method, path, body).await
    }

    async fn exchange(&self, method: &Method, path: &str, body: &Bytes) -> Result<Response<Bytes>> {
        let request = Request::builder().method(method).uri(path);
        let request = request.header(header::CONTENT_TYPE, "application/json");
        let mut request = request.body(body.clone()).map_err(Error::internal)?;
        if let Some(key) = self.known_key.lock().clone() {
            request.headers_mut().insert(KEY_HEADER, key);
        }
        let response = self.collector.send(request).await;
        response.map_err(|cause| Error::of(&NO_COLLECTOR).with_source(cause))
    }
}

/// Why a query has failed, in words.
pub(crate) fn cause(error: &Error) -> String {
    error.causes().unwrap_or_else(|| error.message().to_owned())
}
