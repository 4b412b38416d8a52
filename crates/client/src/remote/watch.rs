//! Watches that survive the loss of their connection.
//!
//! The [`Cursor`] holds the next revision to deliver. Events and progress notifications advance it.
//! When a stream breaks, a new one is opened at the next member, starting at the cursor. For
//! example, after events of the revisions 6 and 7 the cursor is at 8, so the new stream starts at
//! revision 8.
//!
//! The events of one revision may arrive in several fragments. They are delivered, and advance the
//! cursor, only when the last fragment has arrived. So no event is lost or delivered twice,
//! wherever the stream breaks.

use std::{sync::Arc, time::Duration};

use catena_api::{errors, etcd::etcdserverpb as etcd};
use catena_util::task::spawn;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout_at},
};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{
    Code, Status, Streaming,
    client::Grpc,
    codec::{BufferSettings, Codec},
    codegen::http::uri::PathAndQuery,
    transport::Channel,
};
use tonic_prost::{ProstDecoder, ProstEncoder};
use tracing::debug;

use super::{MESSAGE_BYTES_MAX, Remote, call, credentials::Token};
use crate::{
    Backoff, Error, Result, Watcher,
    pb::{Event, ResponseHeader, WatchCreateRequest},
    watch::{self, WatchResponse, WatchSender, WatcherDropped},
};

/// The capacity of the queue of progress requests to the member. Further ones would be redundant.
const REQUESTS_MAX: usize = 1;

/// Timeout for the confirmation of a new watch. A healthy member confirms it at once.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Pauses before a new stream is opened.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// A stream that has been open for this time resets the pauses.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// The first size of the two buffers of a stream. A process that follows 1,000 services has 6,000
/// watches, and the generated client would take 16 KiB for each.
const BUFFER_BYTES: usize = 256;

struct WatchCodec;

impl Codec for WatchCodec {
    type Encode = etcd::WatchRequest;
    type Decode = etcd::WatchResponse;
    type Encoder = ProstEncoder<Self::Encode>;
    type Decoder = ProstDecoder<Self::Decode>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::new(BUFFER_BYTES, BUFFER_BYTES))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(BufferSettings::new(BUFFER_BYTES, BUFFER_BYTES))
    }
}

/// Creates a watch, and starts the task that forwards its responses. The task ends with the watch,
/// or when the [`Watcher`] is dropped.
pub(super) async fn open(store: Remote, request: WatchCreateRequest) -> Result<Watcher> {
    let deadline = Instant::now() + store.options.request_timeout;
    let mut task = WatchTask {
        store,
        cursor: Cursor::new(request),
    };
    let (stream, created) = task.open_until(Some(deadline)).await?;
    let (sender, watcher) = watch::channel(created);
    spawn(task.run(stream, sender));
    Ok(watcher)
}

struct WatchTask {
    store: Remote,
    cursor: Cursor,
}

/// An open stream with a confirmed watch.
struct Stream {
    index: usize,
    /// Asks for progress. A queue of whole requests would take 4 KiB.
    requests: mpsc::Sender<()>,
    responses: Streaming<etcd::WatchResponse>,
    /// Kept because `Member` counts the references to a connection to know how many watches use it.
    _connection: Arc<Channel>,
}

impl WatchTask {
    async fn run(mut self, mut stream: Stream, sender: WatchSender) {
        let mut backoff = BACKOFF;
        loop {
            let opened_at = Instant::now();
            let end = tokio::select! {
                end = self.forward_responses(&mut stream, &sender) => end,
                () = sender.closed() => return,
            };
            let error = match end {
                Err(WatcherDropped) => return,
                Ok(error) => error,
            };
            if !self.is_resumable(&error) {
                return send_end(&sender, error).await;
            }

            debug!(%error, next = self.cursor.next_revision, "watch interrupted, reconnecting");
            self.store.endpoints.fail_over(stream.index);

            // Without a pause, streams that always end at once would be opened in a busy loop.
            if opened_at.elapsed() >= STABLE_AFTER {
                backoff.reset();
            }

            let pause = backoff.pause(&mut rand::rng());
            let reopen = async {
                sleep(pause).await;
                // Boxed, so that the task of each open watch stays small.
                Box::pin(self.open_until(None)).await
            };

            let opened = tokio::select! {
                opened = reopen => opened,
                () = sender.closed() => return,
            };
            stream = match opened {
                Ok((stream, _created)) => stream,
                Err(error) => return send_end(&sender, error).await,
            };
            sender.resumed();
        }
    }

    /// Forwards responses to the user until the stream ends. Returns the reason.
    async fn forward_responses(
        &mut self,
        stream: &mut Stream,
        sender: &WatchSender,
    ) -> Result<Error, WatcherDropped> {
        loop {
            tokio::select! {
                message = stream.responses.message() => {
                    let response = match message {
                        Ok(Some(response)) => response,
                        Ok(None) => return Ok(Error::Lost("stream ended".to_owned())),
                        Err(status) => return Ok(status.into()),
                    };
                    match self.cursor.on_response(response) {
                        Ok(Some(response)) => sender.send(Ok(response)).await?,
                        Ok(None) => {}
                        Err(error) => return Ok(error),
                    }
                }
                () = sender.progress_requested() => {
                    // If the queue is full, it already contains such a request. If it is closed,
                    // the stream ends anyway.
                    let _full_or_closed = stream.requests.try_send(());
                }
            }
        }
    }

    /// Tries to open a stream at one member after the other, until the deadline, if there is one.
    async fn open_until(&mut self, deadline: Option<Instant>) -> Result<(Stream, ResponseHeader)> {
        let mut backoff = BACKOFF;
        let mut count = 0;
        loop {
            let error = match self.open(deadline).await {
                Ok(opened) => return Ok(opened),
                Err(error) => error,
            };
            if !self.is_resumable(&error) {
                return Err(error);
            }

            count += 1;
            if count % self.store.endpoints.majority() != 0 {
                continue;
            }

            let pause = backoff.pause(&mut rand::rng());
            if deadline.is_some_and(|deadline| Instant::now() + pause >= deadline) {
                return Err(error);
            }
            sleep(pause).await;
        }
    }

    async fn open(&mut self, deadline: Option<Instant>) -> Result<(Stream, ResponseHeader)> {
        let until = Instant::now() + CREATE_TIMEOUT;
        let until = deadline.map_or(until, |deadline| deadline.min(until));
        let Remote {
            endpoints,
            credentials,
            ..
        } = self.store.clone();
        let token = credentials.token(&endpoints, until).await?;

        let (attempt, member) = endpoints.attempt();
        let created = self.create(member.watch_connection(), attempt.index(), token.as_ref());
        let opened = timeout_at(until, created)
            .await
            .unwrap_or(Err(Error::Deadline));
        match &opened {
            Ok(_) => attempt.keep_endpoint(),
            Err(error) => {
                credentials.renew(error, token.as_ref());
            }
        }
        opened
    }

    async fn create(
        &mut self,
        connection: Arc<Channel>,
        index: usize,
        token: Option<&Token>,
    ) -> Result<(Stream, ResponseHeader)> {
        let (requests, rx) = mpsc::channel(REQUESTS_MAX);
        let progress = ReceiverStream::new(rx).map(|()| progress_request());
        let create = tokio_stream::once(self.cursor.create_request());
        let mut request = tonic::Request::new(create.chain(progress));
        if self.store.options.require_leader {
            call::require_leader(&mut request);
        }
        call::authenticate(&mut request, token);

        let mut client =
            Grpc::new(Channel::clone(&connection)).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let ready = client.ready().await;
        ready.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;

        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let mut responses = client
            .streaming(request, path, WatchCodec)
            .await?
            .into_inner();
        let Some(created) = responses.message().await? else {
            return Err(Error::Lost(
                "stream ended before the watch was created".to_owned(),
            ));
        };

        let header = self.cursor.on_created(created)?;
        let stream = Stream {
            index,
            requests,
            responses,
            _connection: connection,
        };
        Ok((stream, header))
    }

    /// Whether the watch continues after this error, at another member, with a new token or after a
    /// pause. Errors that a new attempt cannot resolve, such as a missing permission, end the
    /// watch.
    fn is_resumable(&self, error: &Error) -> bool {
        error.is_transient()
            || matches!(
                error,
                Error::Answer {
                    code: Code::Cancelled | Code::Internal,
                    ..
                }
            )
            || error.is(errors::REQUEST_CANCELED)
            || self.store.credentials.is_renewable(error)
    }
}

/// The position of the watch in the store's history.
#[derive(Debug)]
struct Cursor {
    request: WatchCreateRequest,
    /// The next revision to deliver. 0 until the store has confirmed a watch without a start
    /// revision.
    next_revision: i64,
    /// Events of a response whose last fragment has not arrived yet.
    fragments: Vec<Event>,
    cluster_id: u64,
}

impl Cursor {
    fn new(request: WatchCreateRequest) -> Self {
        Self {
            next_revision: request.start_revision,
            request: WatchCreateRequest {
                // There is only one watch per stream.
                watch_id: 0,
                ..request
            },
            fragments: Vec::new(),
            cluster_id: 0,
        }
    }

    /// The request to create a watch that starts at the cursor.
    fn create_request(&mut self) -> etcd::WatchRequest {
        self.fragments.clear();
        let create = WatchCreateRequest {
            start_revision: self.next_revision,
            ..self.request.clone()
        };
        etcd::WatchRequest {
            request_union: Some(etcd::watch_request::RequestUnion::CreateRequest(create)),
        }
    }

    /// Handles the first response of a stream.
    fn on_created(&mut self, response: etcd::WatchResponse) -> Result<ResponseHeader> {
        check_not_canceled(&response)?;
        let header = response.header.unwrap_or_default();
        if self.cluster_id != 0 && header.cluster_id != self.cluster_id {
            return Err(Error::OtherCluster {
                before: self.cluster_id,
                now: header.cluster_id,
            });
        }
        self.cluster_id = header.cluster_id;
        if self.next_revision == 0 {
            self.next_revision = header.revision + 1;
        }
        Ok(header)
    }

    /// Handles any other response. Returns what to deliver, if anything, or the error that ends the
    /// watch.
    fn on_response(&mut self, response: etcd::WatchResponse) -> Result<Option<WatchResponse>> {
        check_not_canceled(&response)?;
        let header = response.header.unwrap_or_default();
        if response.events.is_empty() && !response.fragment {
            // A progress notification does not apply while a revision is incomplete.
            if !self.fragments.is_empty() {
                return Ok(None);
            }
            self.next_revision = self.next_revision.max(header.revision + 1);
            return Ok(Some(WatchResponse {
                header,
                events: Vec::new(),
            }));
        }

        self.fragments.extend(response.events);
        if response.fragment {
            return Ok(None);
        }

        let events = std::mem::take(&mut self.fragments);
        if let Some(kv) = events.last().and_then(Event::kv) {
            self.next_revision = kv.view().mod_revision + 1;
        }
        Ok(Some(WatchResponse { header, events }))
    }
}

fn check_not_canceled(response: &etcd::WatchResponse) -> Result<()> {
    if !response.canceled {
        return Ok(());
    }
    if response.compact_revision != 0 {
        return Err(Error::Compacted {
            revision: response.compact_revision,
        });
    }
    Err(Error::from_cancel_reason(&response.cancel_reason))
}

fn progress_request() -> etcd::WatchRequest {
    etcd::WatchRequest {
        request_union: Some(etcd::watch_request::RequestUnion::ProgressRequest(
            etcd::WatchProgressRequest {},
        )),
    }
}

async fn send_end(sender: &WatchSender, error: Error) {
    // This fails if the watcher was dropped, which ends the watch as well.
    let _dropped = sender.send(Err(error)).await;
}
