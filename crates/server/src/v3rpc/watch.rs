//! Service `etcdserverpb.Watch`.
//!
//! A watch stream has no task and no queue of its own. The connection polls it when it can send,
//! and only then does [`ServerWatchStream`] read events and requests. So a slow client costs only
//! the result of one [`WatchStream::poll`] and a position in the history, and does not delay other
//! clients. If that poll has much to read, it [waits for its turn](crate::read), and continues on a
//! blocking thread.
//!
//! One event may have thousands of watchers, so the work per watcher is kept small, in particular
//! the memory that it touches. If consecutive streams of a thread send the same responses, these
//! are encoded once. A stream that is woken always checks its watches, but [`ControlInputs`] only
//! if one of these inputs caused the wake-up.

use std::{
    cell::RefCell,
    collections::VecDeque,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::Bytes;
use catena_api::{
    errors,
    etcd::etcdserverpb::{self as pb, watch_request::RequestUnion},
};
use catena_runtime::BoxFuture;
use catena_store::{AuthVersion, Delivery, Fatal, ReadMeter, WatchStream};
use futures_util::{StreamExt, stream::BoxStream};
use hyper::body::{Body, Frame};
use prost::Message;
use tokio::task::coop;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

use super::{
    grpc::{interceptor::MeteredRequest, request::MessageStream, response},
    watch_access::{self, CheckedRequest, WatchOwner},
};
use crate::{
    auth::Caller, clients::WatchCount, error::engine_error_status, metrics::GaugeGuard,
    read::CLIENT_THREAD_LIMIT, server::Server,
};

/// Bytes of events that are read at a time. Enough to fill the flow control window of a connection,
/// but little enough to be held in memory for each client that does not read.
const POLL_BYTES_MAX: usize = 256 << 10;

/// Pending responses are sent together up to this size, which is also the buffer size of tonic's
/// encoder.
const BATCH_BYTES_MAX: usize = 32 << 10;

/// Shortest interval between progress notifications.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The response body of a watch call.
pub(crate) struct WatchBody(ServerWatchStream);

impl WatchBody {
    /// Opens a watch stream that is controlled by `requests`.
    pub(super) fn new(server: &Arc<Server>, caller: Caller, requests: MeteredRequest) -> Self {
        let requests = MessageStream::new(requests).map(|request| request.map_err(canceled_status));
        Self(ServerWatchStream::new(
            server.clone(),
            caller,
            requests.boxed(),
        ))
    }
}

impl Body for WatchBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let stream = &mut self.0;
        Poll::Ready(match ready!(stream.poll_pending(cx)) {
            None => None,
            Some(Ok(())) => match encode_cached(stream.take_batch()) {
                Ok(bytes) => Some(Ok(Frame::data(bytes))),
                // The events of one revision have more than 4 GiB. A client can ask for fragments.
                Err(too_large) => {
                    stream.ended = true;
                    stream.pending.clear();
                    Some(response::error_trailers(&too_large))
                }
            },
            Some(Err(end)) => Some(response::error_trailers(&end)),
        })
    }
}

/// Responses with their encoding.
struct EncodedResponses {
    responses: Vec<pb::WatchResponse>,
    bytes: Bytes,
}

thread_local! {
    /// The responses that were sent last on this thread. The next stream often sends the same ones.
    static LAST_ENCODED: RefCell<EncodedResponses> = const {
        RefCell::new(EncodedResponses {
            responses: Vec::new(),
            bytes: Bytes::new(),
        })
    };
}

/// Larger encodings are not cached.
const CACHED_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX;

/// Encodes responses as length-prefixed messages, or returns the cached encoding. Fails if a
/// response is larger than a gRPC message can be.
fn encode_cached(responses: Vec<pb::WatchResponse>) -> Result<Bytes, Status> {
    LAST_ENCODED.with_borrow_mut(|last| {
        if last.responses == responses {
            return Ok(last.bytes.clone());
        }
        let bytes = response::encode_messages(&responses)?;
        if bytes.len() <= CACHED_BYTES_MAX {
            *last = EncodedResponses {
                responses,
                bytes: bytes.clone(),
            };
        }
        Ok(bytes)
    })
}

/// A watch stream, which may contain many watches.
pub(crate) struct ServerWatchStream {
    server: Arc<Server>,
    /// An empty stand-in during a `long_poll`, which owns the watches.
    watches: WatchStream,
    /// A poll on a blocking thread. The stream does nothing else until it has ended.
    long_poll: Option<BoxFuture<'static, Result<Polled, Status>>>,
    /// Responses that have not been sent yet.
    pending: VecDeque<pb::WatchResponse>,
    /// The version of the permissions that all watches were checked against.
    auth_version: AuthVersion,
    control: Box<ControlInputs>,
    /// Whether [`ControlInputs`] must be polled.
    is_control_ready: bool,
    ended: bool,
}

/// The watches of a stream, and the result of polling them.
type Polled = (WatchStream, Result<Vec<Delivery>, Fatal>);

/// Inputs other than events. They share a waker of their own, so that they are polled only if one
/// of them is ready.
struct ControlInputs {
    waker: Waker,
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Requests of the client; `None` after the last one.
    requests: Option<BoxStream<'static, Result<CheckedRequest, Status>>>,
    owner: WatchOwner,
    auth_changed: BoxFuture<'static, ()>,
    progress_timer: BoxFuture<'static, ()>,
    progress_interval: Duration,
    /// Counts this stream in the metrics.
    _streams: GaugeGuard,
    watchers: GaugeGuard,
    client_watches: WatchCount,
}

/// An event of [`ControlInputs`].
enum ControlEvent {
    Stop,
    AuthChanged,
    Request(Option<Result<CheckedRequest, Status>>),
    Tick,
}

impl ControlInputs {
    fn new(
        server: &Arc<Server>,
        waker: Waker,
        caller: Caller,
        auth_version: AuthVersion,
        requests: BoxStream<'static, Result<pb::WatchRequest, Status>>,
    ) -> Self {
        let interval = server
            .config
            .watch_progress_interval
            .max(PROGRESS_INTERVAL_MIN);

        // Add up to 10 %, so that the streams of a member do not send their notifications at the
        // same time.
        let spread = server.runtime.random.next_u64() % 100;
        let progress_interval = interval + interval.mul_f64(spread as f64 / 1000.0);

        let mut streams = GaugeGuard::new(server.metrics.watch_streams.clone());
        streams.set(1);
        Self {
            waker,
            stopping: Box::pin(server.stopping.clone().cancelled_owned()),
            requests: Some(watch_access::check_requests(
                server.clone(),
                caller.clone(),
                requests,
            )),
            client_watches: WatchCount::new(server.client_of(&caller).clone()),
            owner: WatchOwner::new(caller),
            auth_changed: Box::pin(server.reader.auth_changed(auth_version)),
            progress_timer: server.runtime.clock.sleep(progress_interval),
            progress_interval,
            _streams: streams,
            watchers: GaugeGuard::new(server.metrics.watchers.clone()),
        }
    }

    /// Polls the inputs, and registers the waker for all of them.
    fn poll_event(&mut self) -> Poll<ControlEvent> {
        let cx = &mut Context::from_waker(&self.waker);
        if self.stopping.as_mut().poll(cx).is_ready() {
            return Poll::Ready(ControlEvent::Stop);
        }
        if self.auth_changed.as_mut().poll(cx).is_ready() {
            return Poll::Ready(ControlEvent::AuthChanged);
        }
        if let Some(requests) = &mut self.requests
            && let Poll::Ready(request) = requests.poll_next_unpin(cx)
        {
            return Poll::Ready(ControlEvent::Request(request));
        }

        self.progress_timer
            .as_mut()
            .poll(cx)
            .map(|()| ControlEvent::Tick)
    }
}

impl ServerWatchStream {
    pub(crate) fn new(
        server: Arc<Server>,
        caller: Caller,
        requests: BoxStream<'static, Result<pb::WatchRequest, Status>>,
    ) -> Self {
        let watches = server.reader.watch();
        let auth_version = server.reader.auth_version();
        let control = ControlInputs::new(&server, watches.waker(), caller, auth_version, requests);
        Self {
            control: Box::new(control),
            auth_version,
            watches,
            long_poll: None,
            pending: VecDeque::new(),
            is_control_ready: true,
            ended: false,
            server,
        }
    }

    /// The next response; `None` after the end. An error ends the stream. This is cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<Result<pb::WatchResponse, Status>> {
        let pending = poll_fn(|cx| self.poll_pending(cx)).await?;
        pending.map(|()| self.pending.pop_front()).transpose()
    }

    /// Waits for a response; `None` after the end. An error ends the stream.
    fn poll_pending(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<(), Status>>> {
        while self.pending.is_empty() {
            if self.ended {
                return Poll::Ready(None);
            }
            // Many watches without matching events must not block the other tasks of the thread.
            let budget = ready!(coop::poll_proceed(cx));
            let stepped = ready!(self.poll_step(cx));
            budget.made_progress();
            if let Err(end) = stepped {
                self.ended = true;
                return Poll::Ready(Some(Err(end)));
            }
        }
        Poll::Ready(Some(Ok(())))
    }

    /// Waits for an event or a control input, and handles it.
    fn poll_step(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if let Some(long_poll) = &mut self.long_poll {
            let polled = ready!(long_poll.as_mut().poll(cx));
            self.long_poll = None;
            let (watches, deliveries) = polled?;
            self.watches = watches;
            return Poll::Ready(self.push_deliveries(deliveries));
        }

        if self.is_control_ready {
            match self.control.poll_event() {
                Poll::Ready(event) => return Poll::Ready(self.handle_control(event)),
                Poll::Pending => self.is_control_ready = false,
            }
        }
        let ready = ready!(self.watches.poll_ready(cx));
        self.is_control_ready = ready.notified;
        Poll::Ready(match ready.notified {
            // Control inputs are handled first, in the next step.
            true => Ok(()),
            false => self.poll_watches(),
        })
    }

    fn handle_control(&mut self, event: ControlEvent) -> Result<(), Status> {
        match event {
            ControlEvent::Stop => return Err(errors::STOPPED.into()),
            ControlEvent::AuthChanged => drop(self.cancel_forbidden()),
            ControlEvent::Request(Some(request)) => {
                self.handle_request(request?);
                self.count_watches();
            }
            // The client has closed its side. Its watches continue.
            ControlEvent::Request(None) => self.control.requests = None,
            ControlEvent::Tick => {
                self.control.progress_timer = self
                    .server
                    .runtime
                    .clock
                    .sleep(self.control.progress_interval);
                self.watches.tick();
            }
        }
        Ok(())
    }

    fn handle_request(&mut self, (request, permit): CheckedRequest) {
        match permit {
            Some(Ok(identity)) => self.control.owner.set_identity(identity),
            Some(Err(refusal)) => {
                let response = self.watches.refuse(watch_access::cancel_reason(&refusal));
                return self.push(response);
            }
            None => {}
        }

        let response = match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => Some(self.watches.create(&create)),
            Some(RequestUnion::CancelRequest(cancel)) => self.watches.cancel(cancel.watch_id),
            Some(RequestUnion::ProgressRequest(_)) => {
                self.watches.progress();
                None
            }
            // A request type that this version does not know.
            None => None,
        };

        if let Some(response) = response {
            self.push(response);
        }
    }

    fn count_watches(&mut self) {
        self.control.watchers.set(self.watches.len() as i64);
        self.control.client_watches.set(self.watches.len() as u64);
    }

    /// Reads events, as far as that is cheap.
    fn poll_watches(&mut self) -> Result<(), Status> {
        let meter = ReadMeter::new(CLIENT_THREAD_LIMIT);
        let deliveries = self.watches.poll_within(POLL_BYTES_MAX, &meter);
        self.push_deliveries(deliveries)?;
        if meter.is_exceeded() {
            self.prepare_long_poll();
        }
        Ok(())
    }

    /// The poll begins when the pending responses have been sent. So a client that does not read
    /// takes no turn.
    #[cold]
    fn prepare_long_poll(&mut self) {
        let stand_in = self.server.reader.watch();
        let mut watches = Some(std::mem::replace(&mut self.watches, stand_in));
        let mut deliveries = Vec::new();
        let attempt = move |meter: &ReadMeter| {
            match watches.as_mut()?.poll_within(POLL_BYTES_MAX, meter) {
                Ok(more) => deliveries.extend(more),
                Err(fatal) => return Some((watches.take()?, Err(fatal))),
            }
            if meter.is_exceeded() {
                return None;
            }
            Some((watches.take()?, Ok(std::mem::take(&mut deliveries))))
        };

        let server = self.server.clone();
        let client = self.control.client_watches.client.clone();
        let long_poll = async move { server.reads.run(&client.places, Box::new(attempt)).await };
        self.long_poll = Some(Box::pin(long_poll));
    }

    /// Converts events to responses.
    fn push_deliveries(&mut self, deliveries: Result<Vec<Delivery>, Fatal>) -> Result<(), Status> {
        let limit = self.server.config.receive_bytes_max();
        let mut deliveries = deliveries.map_err(|fatal| engine_error_status(&fatal))?;
        // The events may be newer than a change of permissions whose notification is still to come.
        if self.server.reader.auth_version() != self.auth_version {
            let canceled = self.cancel_forbidden();
            deliveries.retain(|delivery| canceled.binary_search(&delivery.watch_id).is_err());
        }
        for delivery in deliveries {
            for response in delivery.into_responses(limit) {
                self.push(response);
            }
        }
        Ok(())
    }

    /// Cancels the watches that the client may no longer read. Returns their ids in ascending order.
    #[cold]
    fn cancel_forbidden(&mut self) -> Vec<i64> {
        let (responses, version) = self
            .control
            .owner
            .cancel_forbidden(&self.server, &mut self.watches);
        self.auth_version = version;
        self.control.auth_changed = Box::pin(self.server.reader.auth_changed(version));
        self.is_control_ready = true;
        self.count_watches();
        let canceled = responses.iter().map(|response| response.watch_id).collect();
        for response in responses {
            self.push(response);
        }
        canceled
    }

    fn push(&mut self, mut response: pb::WatchResponse) {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        response.header = Some(self.server.header(revision));
        self.pending.push_back(response);
    }

    /// Removes the pending responses that are sent together.
    fn take_batch(&mut self) -> Vec<pb::WatchResponse> {
        let mut bytes = 0;
        let fits = |response: &&pb::WatchResponse| {
            let fits = bytes < BATCH_BYTES_MAX;
            bytes += response.encoded_len();
            fits
        };
        let batch_len = match self.pending.len() {
            1 => 1,
            _ => self.pending.iter().take_while(fits).count(),
        };
        let rest = self.pending.split_off(batch_len);
        std::mem::replace(&mut self.pending, rest).into()
    }
}

/// The final status of a stream whose client has disconnected.
fn canceled_status(status: Status) -> Status {
    match status.code() {
        tonic::Code::ResourceExhausted => status,
        _ => errors::WATCH_CANCELED.into(),
    }
}

#[cfg(test)]
mod tests {
    use catena_api::{Event, EventType, KeyValueView};

    use super::*;

    fn response(watch_id: i64, value_bytes: usize) -> pb::WatchResponse {
        let kv = KeyValueView {
            key: "k".into(),
            value: vec![7; value_bytes].into(),
            ..KeyValueView::default()
        };
        pb::WatchResponse {
            header: Some(pb::ResponseHeader {
                revision: 9,
                ..pb::ResponseHeader::default()
            }),
            watch_id,
            events: vec![Event::new(EventType::Put, &kv.encode(), None)],
            ..pb::WatchResponse::default()
        }
    }

    #[test]
    fn equal_responses_are_encoded_once() {
        let first = encode_cached(vec![response(1, 300)]).unwrap();
        let same = encode_cached(vec![response(1, 300)]).unwrap();
        assert_eq!(first.as_ptr(), same.as_ptr());
        for other in [
            vec![response(2, 300)],
            vec![response(2, 300), response(2, 301)],
        ] {
            assert_eq!(
                encode_cached(other.clone()).unwrap(),
                response::encode_messages(&other).unwrap()
            );
        }
    }

    #[test]
    fn large_encodings_are_not_cached() {
        let kept = encode_cached(vec![response(1, 300)]).unwrap();
        let large = vec![response(1, CACHED_BYTES_MAX)];
        assert_eq!(
            encode_cached(large.clone()).unwrap(),
            response::encode_messages(&large).unwrap()
        );
        assert_eq!(
            encode_cached(vec![response(1, 300)]).unwrap().as_ptr(),
            kept.as_ptr()
        );
    }
}
