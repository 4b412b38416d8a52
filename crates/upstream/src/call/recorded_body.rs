//! [`RecordedBody`]: copies a response into the cache while the caller reads it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::{Bytes, BytesMut};
use catena_middleware::protocol::{Protocol, grpc_code};
use http::{HeaderMap, StatusCode, response::Parts};
use http_body::{Body as _, Frame, SizeHint};
use tonic::{Code, Status, body::Body};

use crate::{
    response_cache::{CONTENT_BYTES_MAX, CachedResponse, RequestKey, ResponseCache},
    state::Clock,
};

/// The body of a response that is cached when it is complete.
pub(super) struct RecordedBody {
    body: Body,
    /// `None` if the response is complete, or cannot be cached.
    recording: Option<Recording>,
}

/// A response that is not complete yet.
pub(super) struct Recording {
    protocol: Protocol,
    status: StatusCode,
    headers: HeaderMap,
    content: BytesMut,
    key: RequestKey,
    cache: Arc<ResponseCache>,
    clock: Clock,
}

impl Recording {
    pub(super) fn new(
        protocol: Protocol,
        head: &Parts,
        key: RequestKey,
        cache: Arc<ResponseCache>,
        clock: Clock,
    ) -> Self {
        Self {
            protocol,
            status: head.status,
            headers: head.headers.clone(),
            content: BytesMut::new(),
            key,
            cache,
            clock,
        }
    }

    fn finish(self, trailers: Option<HeaderMap>) {
        let code = trailers.as_ref().and_then(grpc_code);
        if self.protocol == Protocol::Grpc && code != Some(Code::Ok) {
            return;
        }
        let response = CachedResponse {
            status: self.status,
            headers: self.headers,
            content: self.content.freeze(),
            trailers,
            received: self.clock.now(),
        };
        self.cache.insert(self.key, response);
    }
}

impl RecordedBody {
    pub(super) fn new(body: Body, recording: Recording) -> Self {
        let mut recorded = Self {
            body,
            recording: Some(recording),
        };
        // An empty body is never polled.
        if recorded.body.is_end_stream() {
            recorded.record(None);
        }
        recorded
    }

    /// Records a frame. `None` is the end of the body.
    fn record(&mut self, frame: Option<&Frame<Bytes>>) {
        let Some(mut recording) = self.recording.take() else {
            return;
        };
        if let Some(data) = frame.and_then(Frame::data_ref) {
            if recording.content.len() + data.len() > CONTENT_BYTES_MAX {
                return;
            }
            recording.content.extend_from_slice(data);
            if !self.body.is_end_stream() {
                self.recording = Some(recording);
                return;
            }
        }
        recording.finish(frame.and_then(Frame::trailers_ref).cloned());
    }
}

impl http_body::Body for RecordedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) => self.record(Some(frame)),
            // The response is not complete.
            Some(Err(_)) => self.recording = None,
            None => self.record(None),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
