//! Replaces a failed call with the last good response to the same request.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use catena_middleware::{
    Deadline, Result,
    context::STALE,
    deadline::outbound_timeout,
    protocol::{Protocol, grpc_code},
};
use http::{HeaderValue, Response, StatusCode, header::CACHE_CONTROL};
use tonic::body::Body;

use super::{
    ProtectedCall, RequestSender,
    outcome::is_not_failure,
    recorded_body::{RecordedBody, Recording},
};
use crate::response_cache::{RequestKey, ResponseCache};

impl<S: RequestSender> ProtectedCall<'_, S> {
    pub(super) async fn with_fallback(
        &mut self,
        cache: &Arc<ResponseCache>,
    ) -> Result<Response<Body>> {
        let Some(body) = self.call.read_body() else {
            return self.with_retries().await;
        };

        let key = RequestKey::new(self.call.head(), &body);
        let last = cache.get(&key, self.method.service.clock.now());
        let result = match &last {
            Some(_) => self.before_deadline().await,
            None => self.with_retries().await,
        };
        let failure = match result {
            Ok(response) if is_not_failure(S::PROTOCOL, &response) => {
                return Ok(self.record(response, key, cache));
            }
            failure => failure,
        };

        match last {
            Some(last) => {
                self.method.counters.count_stale_answer();
                if let Some(span) = catena_telemetry::trace::Span::current() {
                    span.event("cached response returned", &[]);
                }
                Ok(last.to_response())
            }
            None => failure,
        }
    }

    /// Runs the call with an earlier deadline, which leaves time to return a cached response.
    async fn before_deadline(&mut self) -> Result<Response<Body>> {
        let limit = outbound_timeout(Duration::MAX)?;
        let Some(deadline) = Deadline::after(Instant::now(), limit) else {
            return self.with_retries().await;
        };
        self.call.limit_to(deadline.instant().into());
        deadline.enforce(self.with_retries()).await.flatten()
    }

    /// Copies a good response into the cache while the caller reads it.
    fn record(
        &self,
        response: Response<Body>,
        key: RequestKey,
        cache: &Arc<ResponseCache>,
    ) -> Response<Body> {
        // The service has itself returned an earlier response.
        if response.headers().contains_key(STALE) {
            return response;
        }
        if !is_cacheable(S::PROTOCOL, &response) {
            // The cached response is outdated: the resource may have been deleted, or the user may
            // have lost a permission.
            cache.remove(&key);
            return response;
        }
        let (head, body) = response.into_parts();
        let clock = self.method.service.clock;
        let recording = Recording::new(S::PROTOCOL, &head, key, cache.clone(), clock);
        Response::from_parts(head, Body::new(RecordedBody::new(body, recording)))
    }
}

/// Whether a response may be cached. For gRPC, the status in the trailers must also be good;
/// `RecordedBody` checks it.
fn is_cacheable(protocol: Protocol, response: &Response<Body>) -> bool {
    let headers = response.headers();
    let forbids_storage = |value: &HeaderValue| {
        let text = value.to_str().unwrap_or_default();
        text.to_ascii_lowercase().contains("no-store")
    };
    response.status() == StatusCode::OK
        && (protocol == Protocol::Http || grpc_code(headers).is_none())
        && !headers.get_all(CACHE_CONTROL).iter().any(forbids_storage)
}
