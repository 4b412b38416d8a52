//! [`Departure`]: ends the HTTP responses and WebSockets of an instance that is frozen.
//!
//! Silence alone proves nothing, because a stream can be idle for hours. Neither does leaving the
//! registry: a program that registers itself deregisters first, closes its port, and then finishes its
//! responses. The port of a frozen process stays open, and a lost machine does not answer at all.
//!
//! gRPC streams need no such rule: the HTTP/2 client pings an instance that has left.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use catena_middleware::{Error, RequestContext, reasons};
use catena_registry::{Endpoint, health::refuses_connection};
use futures_util::{FutureExt, future::BoxFuture};
use http_body::{Frame, SizeHint};
use tokio::time::{sleep, timeout};

use super::UpstreamClient;

pub(super) const CAUSE: &str = "the instance is silent, and is down or has left the registry";

/// How often the registry is consulted within the timeout.
const CHECKS: u32 = 4;

/// A machine that refuses no connection within this time counts as lost.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Watches the instance that has answered the current request.
#[derive(Clone)]
pub(super) struct Departure {
    upstream: Arc<UpstreamClient>,
    context: Option<Arc<RequestContext>>,
    timeout: Duration,
}

impl Departure {
    pub(super) fn new(upstream: &Arc<UpstreamClient>, timeout: Duration) -> Self {
        Self {
            upstream: upstream.clone(),
            context: RequestContext::current(),
            timeout,
        }
    }

    /// Returns when the instance has been missing for the whole timeout, unless it has closed its port.
    /// Drop the future when data arrives.
    pub(super) async fn wait(&self) {
        let mut missed = 0;
        loop {
            sleep(self.timeout / CHECKS).await;
            let context = self.context.as_ref();
            let Some(url) = context.and_then(|context| context.gateway()?.instance()) else {
                continue;
            };

            missed = if self.upstream.has_lost(&url).boxed().await {
                missed + 1
            } else {
                0
            };
            if missed > CHECKS {
                if !has_closed_port(&url).boxed().await {
                    return;
                }
                missed = 0;
            }
        }
    }

    /// Makes a body fail at the departure.
    pub(super) fn watch(self, body: Body) -> Body {
        Body::new(WatchedBody {
            body,
            departure: self,
            silence: None,
        })
    }
}

async fn has_closed_port(url: &str) -> bool {
    let Ok(endpoint) = url.parse::<Endpoint>() else {
        return false;
    };
    timeout(CONNECT_TIMEOUT, refuses_connection(&endpoint)).await == Ok(true)
}

struct WatchedBody {
    body: Body,
    departure: Departure,
    /// Runs while the body waits for data.
    silence: Option<BoxFuture<'static, ()>>,
}

impl http_body::Body for WatchedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self {
            body,
            departure,
            silence,
        } = &mut *self;

        let mut polled = Pin::new(body).poll_frame(cx);
        if polled.is_pending() {
            let waiting = silence.get_or_insert_with(|| {
                let departure = departure.clone();
                Box::pin(async move { departure.wait().await })
            });
            ready!(waiting.poll_unpin(cx));
            let error = Error::of(&reasons::UPSTREAM_UNAVAILABLE).with_source(CAUSE);
            polled = Poll::Ready(Some(Err(axum::Error::new(error))));
        }
        *silence = None;
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
