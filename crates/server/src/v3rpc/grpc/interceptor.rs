//! Checks, limits and metrics that apply to every call.
//!
//! ```text
//! request ─► count ─► learner? ─► metadata ─► leader? ─► write permit? ─► handler ─► response
//!               │                                                            │
//!               └── counts messages and bytes in both directions, and the ───┘
//!                   status; ends streams that require a leader when it is lost
//! ```
//!
//! This is not a tonic interceptor, because it must see the raw frames of all calls: it counts
//! messages, and rejects large ones with grpc-go's error text.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use catena_api::errors;
use catena_runtime::BoxFuture;
use futures_util::FutureExt;
use http::{HeaderMap, HeaderName, Request, Response};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::SemaphorePermit;
use tonic::{Code, Status};

use super::{
    compression::{Decompressor, Encoding},
    length_prefix::MessageCounter,
    memory_budget::Reservation,
    response::{self, ResponseBody},
    rpc_table::{Kind, LearnerPolicy, RPCS, Rpc, WriteLimit},
    slow_request::{self, CallKeys},
};
use crate::{clients::Client, connection::Incoming, metrics::RejectReason, server::Server};

// Created once, since every call looks them up.
static CLIENT_API_VERSION: HeaderName = HeaderName::from_static("client-api-version");
static HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");

/// Permission for a write, held until the call is answered.
pub(crate) type WritePermit<'a> = SemaphorePermit<'a>;

/// Waits for a write permit if the RPC needs one. A waiting call is cheap, since its request is not
/// read. If calls were rejected at once, clients would immediately send the next ones, and the
/// member would do nothing but reject calls.
pub(crate) async fn acquire_write_permit<'a>(
    server: &'a Server,
    rpc: &Rpc,
) -> Result<Option<WritePermit<'a>>, Status> {
    if rpc.write_limit == WriteLimit::Unlimited {
        return Ok(None);
    }
    if let Ok(permit) = server.write_permits.try_acquire() {
        return Ok(Some(permit));
    }
    // Boxed to keep the future small, since nearly all calls get a permit at once.
    let waited =
        Box::pin(server.with_timeout(WRITE_PERMIT_TIMEOUT, server.write_permits.acquire())).await;
    match waited {
        Some(Ok(permit)) => Ok(Some(permit)),
        Some(Err(_)) | None => Err(errors::TOO_MANY_REQUESTS.into()),
    }
}

/// How long a write waits for a permit. It is much shorter than the request timeout, so that
/// clients of an overloaded member learn early that they have to slow down.
const WRITE_PERMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Number of frames that are read from a rejected request. If there are more, the stream is reset.
const DRAINED_FRAMES_MAX: usize = 8;

/// Reads what has been received of a rejected request, so that its stream ends without a reset. A
/// request that fits in one packet has been received completely.
pub(crate) fn drain(request: Request<Incoming>) {
    let mut body = request.into_body();
    for _ in 0..DRAINED_FRAMES_MAX {
        let Some(Some(Ok(_))) = body.frame().now_or_never() else {
            return;
        };
    }
}

/// A call, from its first byte to its last. It updates the metrics when dropped.
pub(crate) struct Call {
    server: Arc<Server>,
    pub(crate) client: Arc<Client>,
    /// Set by the handler, for the log.
    pub(crate) keys: CallKeys,
    rpc_index: usize,
    began: Duration,
    /// Whether the client requires a leader, by the header `hasleader`.
    requires_leader: bool,
    encoding: Encoding,
    /// Memory of the decompressed message, which the handler keeps until the call ends. A message
    /// of some kilobytes can decompress to the largest size that is accepted.
    decompressed: Option<Arc<Mutex<Reservation>>>,
    code: Option<Code>,
}

impl Call {
    /// Counts the start of a call.
    pub(crate) fn start(
        server: Arc<Server>,
        client: Arc<Client>,
        rpc_index: usize,
        headers: &HeaderMap,
    ) -> Self {
        server.metrics.rpc.series(rpc_index).started.inc();
        let began = server.runtime.clock.now();
        let encoding = Encoding::of_request(headers);
        let decompressed = (encoding == Encoding::Gzip)
            .then(|| Arc::new(Mutex::new(server.request_memory.reserve())));
        Self {
            server,
            client,
            keys: CallKeys::default(),
            rpc_index,
            began,
            requires_leader: headers
                .get(&HAS_LEADER)
                .is_some_and(|value| value == "true"),
            encoding,
            decompressed,
            code: None,
        }
    }

    /// The called RPC.
    pub(crate) fn rpc(&self) -> &'static Rpc {
        &RPCS[self.rpc_index]
    }

    /// Whether the client requires a leader, and the member knows none.
    pub(crate) fn lacks_leader(&self) -> bool {
        self.requires_leader && self.server.leader().is_none()
    }

    /// Rejects calls that must not reach the handler. The order of the checks is etcd's.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), Status> {
        let (server, rpc) = (&self.server, self.rpc());
        if rpc.learner == LearnerPolicy::Rejects && server.is_learner() {
            return Err(errors::NOT_SUPPORTED_FOR_LEARNER.into());
        }

        let version = match headers.get(&CLIENT_API_VERSION) {
            None => None,
            Some(value) => match std::str::from_utf8(value.as_bytes()) {
                Ok(version) => Some(version),
                Err(_) => return Err(errors::INVALID_CLIENT_API_VERSION.into()),
            },
        };
        server.metrics.rpc.client_request(rpc.kind, version);

        if self.lacks_leader() {
            return Err(errors::NO_LEADER.into());
        }
        self.encoding.check(headers)
    }

    /// Whether the messages of the request are compressed. [`MeteredRequest`] decompresses them.
    pub(crate) fn is_compressed(&self) -> bool {
        self.encoding == Encoding::Gzip
    }

    /// Wraps the request body with limits and metrics.
    pub(crate) fn meter_request(&self, body: Incoming) -> MeteredRequest {
        MeteredRequest {
            body,
            reservation: self.server.request_memory.reserve(),
            server: self.server.clone(),
            client: self.client.clone(),
            rpc_index: self.rpc_index,
            message_counter: MessageCounter::default(),
            decompressor: self
                .decompressed
                .clone()
                .map(|reservation| Box::new((Decompressor::default(), reservation))),
            deadline: None,
        }
    }

    /// Wraps the response body with metrics. The call ends when it has been sent.
    pub(crate) fn meter_response(
        mut self,
        response: Response<ResponseBody>,
    ) -> Response<MeteredResponse> {
        self.code = grpc_code(response.headers());
        let is_stream = self.rpc().kind != Kind::Unary;
        let leader_lost: Option<BoxFuture<'static, ()>> =
            (is_stream && self.requires_leader).then(|| {
                let server = self.server.clone();
                Box::pin(async move { server.leader_lost().await }) as _
            });
        response.map(|body| MeteredResponse {
            body: Some(body),
            call: Some(self),
            message_counter: MessageCounter::default(),
            leader_lost,
        })
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let took = self.server.runtime.clock.now().saturating_sub(self.began);
        // Without a status, the client has disconnected before the response.
        let code = self.code.unwrap_or(Code::Cancelled);
        self.server
            .metrics
            .rpc
            .series(self.rpc_index)
            .record_end(code, took);

        let rpc = self.rpc();
        if rpc.kind == Kind::Unary && took > self.server.config.warning_unary_duration {
            slow_request::log(rpc, &self.client.id, &self.keys, code, took);
        }
    }
}

fn grpc_code(headers: &HeaderMap) -> Option<Code> {
    headers
        .get(Status::GRPC_STATUS)
        .map(|value| Code::from_bytes(value.as_bytes()))
}

/// Time to receive a message completely. Clients send a message without pauses. Only a client that
/// streams messages may pause between them. Other calls wait for their message, and may hold a
/// write permit meanwhile.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// A request body with limits and metrics. It fails if a message is too large or takes too long, or
/// if the incomplete messages of all clients use too much memory.
pub(crate) struct MeteredRequest {
    body: Incoming,
    server: Arc<Server>,
    client: Arc<Client>,
    rpc_index: usize,
    message_counter: MessageCounter,
    /// For compressed requests, with the memory of their decompressed messages.
    decompressor: Option<Box<(Decompressor, Arc<Mutex<Reservation>>)>>,
    /// Memory of the incomplete message.
    reservation: Reservation,
    /// Timeout of the message that is awaited.
    deadline: Option<BoxFuture<'static, ()>>,
}

impl MeteredRequest {
    /// Counts received bytes, and checks the limits.
    fn count(&mut self, data: &[u8]) -> Result<(), Status> {
        let counts = self.message_counter.advance(data);
        let max = self.server.config.receive_bytes_max();
        if counts.largest > max {
            return Err(message_too_large(counts.largest, max));
        }

        let metrics = &self.server.metrics;
        metrics
            .rpc
            .received(self.rpc_index, counts.messages, counts.bytes);
        self.client.count_requests(counts.messages, data.len());

        if !self
            .reservation
            .try_resize(self.message_counter.incomplete_bytes())
        {
            metrics.count_rejection(RejectReason::RequestBytes);
            return Err(errors::TOO_MANY_REQUESTS.into());
        }

        if counts.messages > 0 || self.message_counter.incomplete_bytes() == 0 {
            self.deadline = None;
        }
        Ok(())
    }

    /// Whether the message that is awaited takes too long.
    fn has_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        let may_pause = RPCS[self.rpc_index].kind == Kind::BidiStream;
        if may_pause && self.message_counter.incomplete_bytes() == 0 {
            return false;
        }
        let clock = &self.server.runtime.clock;
        let deadline = self
            .deadline
            .get_or_insert_with(|| clock.sleep(MESSAGE_TIMEOUT));
        deadline.as_mut().poll(cx).is_ready()
    }

    /// The next frame as the client has sent it.
    fn poll_received(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
            if !self.has_timed_out(cx) {
                return Poll::Pending;
            }
            self.server
                .metrics
                .count_rejection(RejectReason::RequestBytes);
            return Poll::Ready(Some(Err(errors::DEADLINE_EXCEEDED.into())));
        };

        Poll::Ready(frame.map(|frame| {
            let frame = frame?;
            if let Some(data) = frame.data_ref() {
                self.count(data)?;
            }
            Ok(frame)
        }))
    }

    /// The next message of a compressed request, if it has been received.
    fn next_decompressed(&mut self) -> Option<Result<Bytes, Status>> {
        let (decompressor, reservation) = self.decompressor.as_deref_mut()?;
        let message = decompressor.next(self.server.config.receive_bytes_max())?;
        if let Ok(message) = &message
            && !reservation.lock().try_resize(message.len())
        {
            self.server
                .metrics
                .count_rejection(RejectReason::RequestBytes);
            return Some(Err(errors::TOO_MANY_REQUESTS.into()));
        }
        Some(message)
    }
}

impl Body for MeteredRequest {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(message) = self.next_decompressed() {
                return Poll::Ready(Some(message.map(Frame::data)));
            }
            let frame = ready!(self.poll_received(cx));
            if let Some((decompressor, _)) = self.decompressor.as_deref_mut()
                && let Some(Ok(frame)) = &frame
                && let Some(data) = frame.data_ref()
            {
                decompressor.push(data.clone());
            } else {
                return Poll::Ready(frame);
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        let decompressor = self.decompressor.as_deref();
        self.body.is_end_stream()
            && decompressor.is_none_or(|(decompressor, _)| decompressor.needs_data())
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn message_too_large(length: usize, max: usize) -> Status {
    let text = format!("grpc: received message larger than max ({length} vs. {max})");
    Status::resource_exhausted(text)
}

/// A response body with metrics. It ends early if the call requires a leader and the leader is
/// lost.
pub(crate) struct MeteredResponse {
    /// `None` after the call was ended early.
    body: Option<ResponseBody>,
    /// `None` for an unknown method.
    call: Option<Call>,
    message_counter: MessageCounter,
    leader_lost: Option<BoxFuture<'static, ()>>,
}

impl MeteredResponse {
    /// A response to an unknown method.
    pub(crate) fn rejection(status: Status) -> Response<Self> {
        status.into_http().map(|body| Self {
            body: Some(ResponseBody::Tonic(body)),
            call: None,
            message_counter: MessageCounter::default(),
            leader_lost: None,
        })
    }

    fn has_lost_leader(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(leader_lost) = &mut self.leader_lost else {
            return false;
        };
        leader_lost.as_mut().poll(cx).is_ready()
    }

    /// Drops the handler's body, and ends the stream with `status`.
    fn end(&mut self, status: &Status) -> Result<Frame<Bytes>, Status> {
        self.body = None;
        self.leader_lost = None;
        self.set_code(Some(status.code()));
        response::error_trailers(status)
    }

    fn set_code(&mut self, code: Option<Code>) {
        if let Some(call) = &mut self.call {
            call.code = code;
        }
    }

    /// Counts sent bytes.
    fn count(&mut self, data: &[u8]) {
        if let Some(call) = &self.call {
            let counts = self.message_counter.advance(data);
            let metrics = &call.server.metrics.rpc;
            metrics.sent(call.rpc_index, counts.messages, counts.bytes);
            call.client.count_response(data.len());
        }
    }
}

impl Body for MeteredResponse {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if this.has_lost_leader(cx) {
            return Poll::Ready(Some(this.end(&errors::NO_LEADER.into())));
        }

        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };

        let frame = ready!(Pin::new(body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame {
            if let Some(data) = frame.data_ref() {
                this.count(data);
            } else if let Some(trailers) = frame.trailers_ref() {
                this.set_code(grpc_code(trailers));
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let empty = || SizeHint::with_exact(0);
        self.body.as_ref().map_or_else(empty, Body::size_hint)
    }
}
