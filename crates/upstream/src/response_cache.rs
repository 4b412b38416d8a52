//! [`ResponseCache`]: the last good responses of a method, which can replace failed calls.

use std::{future::ready, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_middleware::{
    context::STALE,
    deadline::{GRPC_TIMEOUT, REQUEST_TIMEOUT_MS},
    trace::{TRACEPARENT, TRACESTATE},
};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, request::Parts};
use http_body_util::{BodyExt, Full};
use quick_cache::{Weighter, sync::Cache};
use tonic::body::Body;

use super::settings::FallbackSettings;

/// The largest content that is cached. Larger ones would displace many other responses.
pub(super) const CONTENT_BYTES_MAX: usize = 1 << 20;

/// The cache consists of shards, each with a lock of its own. It creates at most one shard for this
/// many expected responses.
const RESPONSES_PER_SHARD: usize = 32;

/// The approximate memory that a response needs besides its content and headers.
const OVERHEAD_BYTES: usize = 256;

/// The headers that differ in each call, even if the requests are equal.
static PER_CALL_HEADERS: [HeaderName; 9] = [
    TRACEPARENT,
    TRACESTATE,
    GRPC_TIMEOUT,
    REQUEST_TIMEOUT_MS,
    HeaderName::from_static("sw8"),
    HeaderName::from_static("b3"),
    HeaderName::from_static("x-b3-traceid"),
    HeaderName::from_static("x-b3-spanid"),
    HeaderName::from_static("x-b3-sampled"),
];

/// The last good response to each request of a method.
pub(super) struct ResponseCache {
    responses: Cache<RequestKey, Arc<CachedResponse>, Weight>,
    age_max: Duration,
}

/// Identifies a request and its sender.
///
/// A response may be for one user only. So the key contains the whole body and all headers of the
/// request, including `Authorization` and `Cookie`, except for headers that differ in each call. A
/// list of the headers that identify a user would not include the headers that a service has
/// defined itself.
///
/// It is not a hash, because two users must never have the same key.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct RequestKey(Arc<[u8]>);

/// A good response.
pub(super) struct CachedResponse {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) content: Bytes,
    /// gRPC responses have trailers.
    pub(super) trailers: Option<HeaderMap>,
    /// When it was received.
    pub(super) received: Duration,
}

/// Calculates the memory that a response needs.
#[derive(Clone)]
struct Weight;

impl Weighter<RequestKey, Arc<CachedResponse>> for Weight {
    fn weight(&self, key: &RequestKey, response: &Arc<CachedResponse>) -> u64 {
        let headers = response
            .headers
            .iter()
            .chain(response.trailers.iter().flatten());
        let headers = headers.map(|(name, value)| name.as_str().len() + value.len());
        let bytes = key.0.len() + response.content.len() + headers.sum::<usize>();
        (bytes + OVERHEAD_BYTES) as u64
    }
}

impl ResponseCache {
    pub(super) fn new(settings: FallbackSettings) -> Self {
        let bytes_max = settings.bytes_max as usize;
        // Each shard has room for the largest content.
        let shards = (bytes_max / CONTENT_BYTES_MAX).max(1);
        Self {
            responses: Cache::with_weighter(shards * RESPONSES_PER_SHARD, bytes_max as u64, Weight),
            age_max: settings.age_max,
        }
    }

    /// The last good response to a request, unless it is too old.
    pub(super) fn get(&self, request: &RequestKey, now: Duration) -> Option<Arc<CachedResponse>> {
        let response = self.responses.get(request)?;
        let age = now.saturating_sub(response.received);
        (age <= self.age_max).then_some(response)
    }

    pub(super) fn insert(&self, request: RequestKey, response: CachedResponse) {
        self.responses.insert(request, Arc::new(response));
    }

    pub(super) fn remove(&self, request: &RequestKey) {
        self.responses.remove(request);
    }
}

impl RequestKey {
    pub(super) fn new(request: &Parts, body: &Bytes) -> Self {
        let mut key = Vec::new();
        // Each part begins with its length, so that no other parts result in the same key.
        let mut add = |part: &[u8]| {
            key.extend_from_slice(&part.len().to_le_bytes());
            key.extend_from_slice(part);
        };
        add(request.method.as_str().as_bytes());

        let target = request.uri.path_and_query();
        add(target.map_or("", |target| target.as_str()).as_bytes());
        add(body);

        for (name, value) in &request.headers {
            if !PER_CALL_HEADERS.contains(name) {
                add(name.as_str().as_bytes());
                add(value.as_bytes());
            }
        }
        Self(key.into())
    }
}

impl CachedResponse {
    /// The response for a call that failed.
    pub(super) fn to_response(&self) -> Response<Body> {
        let content = Full::new(self.content.clone());
        let mut response = Response::new(match self.trailers.clone() {
            Some(trailers) => Body::new(content.with_trailers(ready(Some(Ok(trailers))))),
            None => Body::new(content),
        });
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers.clone();
        let headers = response.headers_mut();
        headers.insert(STALE, HeaderValue::from_static("1"));
        response
    }
}
