//! Calls to the built-in collector.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_client::{Kv, request};
use catena_registry::{
    Change, Discovery, Instance, Registry, ServiceName, Watcher, balance,
    channel::{CallOptions, ChannelOptions, HttpClient},
};
use catena_telemetry::trace::{FinishedSpan, LogLine};
use futures_util::{Stream, StreamExt, future::ready, stream};
use http::{HeaderValue, Request, Response, StatusCode, Uri};
use parking_lot::Mutex;
use prost::Message;

use crate::{
    Receipt, Report,
    destination::{Destination, Rejected},
    logs,
    otlp::{self, PROTOBUF, Resources},
    server::{self, Failure, TIMEOUT},
};

/// The name of the built-in collector in the registry.
pub const COLLECTOR: &str = "catena-collector";

/// The header with the key that a collector with authentication requires.
pub const KEY_HEADER: &str = "catena-trace-key";

/// The attribute of a resource that sends [`Report`]s. The figures of other resources come from their
/// spans.
pub const REPORTS_ATTRIBUTE: &str = "catena.reports";

/// The largest response to a query.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The name in the store of the key for sending spans and reports.
pub fn ingest_key_name(namespace: &str) -> String {
    format!("/observe/v1/{namespace}/ingest-key")
}

fn service_name() -> ServiceName {
    ServiceName::new(COLLECTOR).expect("the name is valid")
}

/// A client of the collector. All clients call the same instance, as long as it can be reached, so
/// that one instance has whole traces and all figures.
#[derive(Clone, Debug)]
pub struct CollectorClient(HttpClient);

impl CollectorClient {
    /// `on_change` gets each change of the collector's instances.
    pub fn new(
        registry: Registry,
        options: ChannelOptions,
        on_change: impl Fn(&Change) + Send + 'static,
    ) -> Self {
        let watcher = stream::once(async move { registry.watch(&service_name()).await.ok() });
        let changes = watcher.filter_map(ready).flat_map(Watcher::into_stream);
        Self::following(changes.inspect(on_change), options)
    }

    /// A client that calls only these instances.
    pub fn of(instances: Vec<Instance>, options: ChannelOptions) -> Self {
        Self::following(stream::iter([Change::fixed(instances)]), options)
    }

    fn following(
        changes: impl Stream<Item = Change> + Send + 'static,
        options: ChannelOptions,
    ) -> Self {
        let options = ChannelOptions {
            balance: balance::Options {
                algorithm: balance::Algorithm::Maglev,
                slow_start: Duration::ZERO,
                // Each client would eject on its own. An unreachable instance is skipped anyway.
                ejection: None,
                ..balance::Options::default()
            },
            health: None,
            timeout: Some(TIMEOUT),
            ..options
        };
        Self(HttpClient::new(service_name(), changes, None, options))
    }

    /// Sends a request, and reads the whole response. The error is the cause in words.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, String> {
        self.exchange(request)
            .await
            .map_err(|failure| failure.cause)
    }

    /// The registered collectors, as far as they are known yet.
    pub fn instances(&self) -> Vec<Instance> {
        self.0
            .instances()
            .iter()
            .map(|view| Instance::clone(&view.instance))
            .collect()
    }

    async fn exchange(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, Failure> {
        request.extensions_mut().insert(CallOptions {
            hash: Some(0),
            ..CallOptions::default()
        });
        server::exchange(&self.0, request, Some(RESPONSE_BYTES_MAX)).await
    }
}

/// The collector as a destination.
pub(crate) struct Collector {
    pub(crate) client: CollectorClient,
    pub(crate) resources: Resources,
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) key_name: String,
    pub(crate) key: Mutex<Option<HeaderValue>>,
}

impl Collector {
    pub(crate) async fn report(&self, report: &Report) -> Result<Receipt, Failure> {
        let body = serde_json::to_vec(report).map_err(Failure::lasting)?;
        let answer = self
            .post("/v1/reports", "application/json", body.into())
            .await?;
        serde_json::from_slice(&answer).map_err(Failure::lasting)
    }

    /// Reads the key from the store only if the collector asks for it.
    async fn post(
        &self,
        path: &'static str,
        content_type: &'static str,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        let send = || {
            let mut request = server::post(Uri::from_static(path), content_type, body.clone());
            if let Some(key) = self.key.lock().clone() {
                request.headers_mut().insert(KEY_HEADER, key);
            }
            self.client.exchange(request)
        };

        let mut response = send().await?;
        if matches!(
            response.status(),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
        ) {
            let read = self.kv.range(request::get(self.key_name.clone()));
            let found = tokio::time::timeout(TIMEOUT, read)
                .await
                .map_err(Failure::temporary)?;
            let found = found.map_err(|error| {
                Failure::lasting(format!(
                    "cannot read {} in the store: {error}",
                    self.key_name
                ))
            })?;

            let key = found
                .kvs
                .first()
                .map(|found| HeaderValue::from_bytes(&found.value()));
            *self.key.lock() = key.and_then(Result::ok);
            response = send().await?;
        }
        server::accepted(response)
    }
}

#[tonic::async_trait]
impl Destination for Collector {
    async fn send(&self, spans: &[Arc<FinishedSpan>]) -> Result<Rejected, Failure> {
        let body = self.resources.request(spans).encode_to_vec();
        let answer = self.post("/v1/traces", PROTOBUF, body.into()).await?;
        Ok(otlp::rejected(&answer))
    }
}

#[tonic::async_trait]
impl Destination<LogLine> for Collector {
    async fn send(&self, lines: &[Arc<LogLine>]) -> Result<Rejected, Failure> {
        let answer = self
            .post("/v1/logs", PROTOBUF, logs::request(lines).into())
            .await?;
        Ok(otlp::rejected(&answer))
    }
}
