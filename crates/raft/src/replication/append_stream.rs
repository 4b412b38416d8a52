//! Sends append requests: heartbeats as calls, entries over a stream.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Duplex, NetError, STREAM_FRAMES_MAX};
use futures_util::{Stream, StreamExt, future::OptionFuture, stream};
use openraft::{
    OptionalSend,
    base::BoxStream,
    errors::{RPCError, Unreachable},
    raft::{AppendEntriesRequest, StreamAppendResult},
};
use tokio::sync::Notify;

use super::{
    deferred_commit::DeferredCommit,
    raft_client::{RaftClient, RaftClientFactory},
};
use crate::{
    runtime::timeout,
    types::TypeConfig,
    wire::{self, AppendResponse, method},
};

/// Maximum number of bytes sent to a follower and not answered. A link of 1 Gbit/s carries this
/// much in 64 ms, and each follower may need this much memory.
const UNANSWERED_BYTES_MAX: usize = 8 << 20;

/// A follower that answers heartbeats may be waiting for a slow disk, and gets this many times the
/// stall timeout.
const SLOW_DISK_FACTOR: u32 = 4;

/// The result of one append request.
pub(super) type Answer<C> = Result<StreamAppendResult<C>, RPCError<C>>;

/// Sends each request as a call, one after the other. Used for heartbeats.
pub(super) fn calls<'s, C: TypeConfig, S>(
    client: &'s mut RaftClient,
    input: S,
) -> BoxStream<'s, Answer<C>>
where
    S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
{
    let answers = stream::unfold((client, input), |(client, mut input)| async move {
        let request = input.next().await?;
        let answer = client.heartbeat(&request).await;
        Some((answer, (client, input)))
    });
    Box::pin(answers)
}

/// Sends requests over the client's stream, several ahead of their answers. The stream is opened
/// only for the first request, since openraft sends none while it backs off from an unreachable
/// peer.
pub(super) fn stream<'s, C: TypeConfig, S>(
    client: &'s mut RaftClient,
    input: S,
) -> BoxStream<'s, Answer<C>>
where
    S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
{
    let factory = client.factory.clone();
    let pipeline = AppendPipeline {
        stall_check: factory.runtime.clock.sleep(factory.stall_timeout),
        commit_needed: factory.commit_notify.signal(client.to),
        factory,
        to: client.to,
        stream: client.append_stream.take(),
        kept_stream: &mut client.append_stream,
        input: Some(input),
        unanswered: VecDeque::new(),
        unanswered_bytes: 0,
        deferred_commit: DeferredCommit::default(),
    };

    let answers = stream::unfold(Some(pipeline), |pipeline| async move {
        let mut pipeline = pipeline?;
        let answer = pipeline.next().await?;
        let goes_on = matches!(answer, Ok(Ok(_)));
        Some((answer, goes_on.then_some(pipeline)))
    });
    Box::pin(answers)
}

/// Whether a request has no entries, although the leader has committed some after the request's
/// position. Such a request must be the last of its pipeline.
///
/// When a member returns with an old disk, openraft starts its replication anew, and may purge the entries
/// that the previous pipeline still wants to send. That pipeline then repeats an empty request for ever,
/// because openraft notices the new start only between pipelines, or when all entries are sent.
fn omits_committed_entries<C: TypeConfig>(request: &AppendEntriesRequest<C>) -> bool {
    request.entries.is_empty() && request.leader_commit > request.prev_log_id
}

/// Requests that openraft sends over the stream, and their answers. openraft ends a pipeline
/// whenever it has nothing to send. The stream itself stays open for the next pipeline.
struct AppendPipeline<'s, S> {
    factory: RaftClientFactory,
    to: u64,
    /// Where the stream is left for the next pipeline.
    kept_stream: &'s mut Option<Duplex>,
    stream: Option<Duplex>,
    input: Option<S>,
    /// Size and time of each request without an answer.
    unanswered: VecDeque<(usize, Duration)>,
    unanswered_bytes: usize,
    deferred_commit: DeferredCommit,
    /// Signals that the follower needs the commit index at once.
    commit_needed: Arc<Notify>,
    /// Expires when the oldest request may have been unanswered for too long. One timer serves all
    /// requests.
    stall_check: BoxFuture<'static, ()>,
}

enum Event<R> {
    Answered(Option<Result<Bytes, NetError>>),
    Request(Option<R>),
    /// The deferred commit index must be sent.
    CommitDue,
    StallCheck,
}

impl<S> AppendPipeline<'_, S> {
    async fn next<C: TypeConfig>(&mut self) -> Option<Answer<C>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        loop {
            if self.input.is_none() && self.unanswered.is_empty() {
                *self.kept_stream = self.stream.take();
                return None;
            }

            let event = self.event::<C>().await;
            let now = self.factory.runtime.clock.now();
            let frame = match event {
                Event::Answered(answer) => return Some(self.answered(answer)),
                Event::Request(Some(request)) if omits_committed_entries(&request) => {
                    self.input = None;
                    let _has_an_older_commit = self.deferred_commit.flush(now);
                    Some(wire::append_request(&request))
                }
                Event::Request(Some(request)) => {
                    let frame = wire::append_request(&request);
                    self.deferred_commit
                        .push(frame, !request.entries.is_empty(), now)
                }
                Event::Request(None) => {
                    self.input = None;
                    self.deferred_commit.flush(now)
                }
                Event::CommitDue => self.deferred_commit.flush(now),
                Event::StallCheck => {
                    if self.is_stalled() {
                        let error = NetError::Timeout;
                        return Some(Err(Unreachable::new(&error).into()));
                    }
                    None
                }
            };

            if let Some(frame) = frame
                && let Err(error) = self.send(frame).await
            {
                return Some(Err(self.factory.rpc_error(&error)));
            }
        }
    }

    /// Waits for the next event. Answers have priority, since they make room for further requests.
    async fn event<C: TypeConfig>(&mut self) -> Event<AppendEntriesRequest<C>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        let has_room = self.unanswered.len() < STREAM_FRAMES_MAX
            && self.unanswered_bytes < UNANSWERED_BYTES_MAX;
        let answer = async {
            match &mut self.stream {
                Some(stream) => stream.rx.recv().await,
                None => std::future::pending().await,
            }
        };

        let request = async {
            match &mut self.input {
                Some(input) if has_room => input.next().await,
                _ => std::future::pending().await,
            }
        };

        let (clock, commit_needed) = (&self.factory.runtime.clock, &self.commit_needed);
        let commit_deadline = self.deferred_commit.deadline().filter(|_| has_room);
        let commit_due = commit_deadline.map(|until| async move {
            let left = until.saturating_sub(clock.now());
            tokio::select! {
                biased;
                () = commit_needed.notified() => {}
                () = clock.sleep(left) => {}
            }
        });

        tokio::select! {
            biased;
            answer = answer => Event::Answered(answer),
            request = request => Event::Request(request),
            Some(()) = OptionFuture::from(commit_due) => Event::CommitDue,
            () = &mut self.stall_check => Event::StallCheck,
        }
    }

    async fn send(&mut self, frame: Bytes) -> Result<(), NetError> {
        let size = frame.len();
        let stream = match &mut self.stream {
            Some(stream) => stream,
            closed => {
                let clock = self.factory.runtime.clock.as_ref();
                let opening = self.factory.network.stream(self.to, method::APPEND);
                let opened = timeout(clock, self.factory.stall_timeout, opening).await;
                closed.insert(opened.unwrap_or(Err(NetError::Timeout))?)
            }
        };

        // The queue never holds more frames than there are unanswered requests, so it is full only
        // if the peer is gone.
        if stream.tx.try_send(frame).is_err() {
            return Err(NetError::Lost("stream is closed".to_owned()));
        }

        self.unanswered
            .push_back((size, self.factory.runtime.clock.now()));
        self.unanswered_bytes += size;
        Ok(())
    }

    fn answered<C: TypeConfig>(&mut self, answer: Option<Result<Bytes, NetError>>) -> Answer<C> {
        let answer = answer.unwrap_or_else(|| Err(NetError::Lost("stream ended".to_owned())));
        let answer = answer.map_err(|error| self.factory.rpc_error::<C>(&error))?;
        let Some((size, _)) = self.unanswered.pop_front() else {
            let error = wire::DecodeError::Invalid("belongs to no request");
            return Err(RaftClientFactory::bad_answer(&error));
        };
        self.unanswered_bytes -= size;
        wire::decode_message::<AppendResponse>(&answer)
            .and_then(AppendResponse::into_openraft)
            .map_err(|error| RaftClientFactory::bad_answer(&error))
    }

    /// Whether the oldest request has been unanswered for too long. Sets the timer for the next
    /// check.
    fn is_stalled(&mut self) -> bool {
        let now = self.factory.runtime.clock.now();
        let oldest = self.unanswered.front().map_or(now, |(_, sent)| *sent);
        let age = now.saturating_sub(oldest);

        let timeout = self.factory.stall_timeout;
        let is_alive = self
            .factory
            .heartbeat_answers
            .has_answered_since(self.to, now.saturating_sub(timeout / 2));
        let limit = if is_alive {
            SLOW_DISK_FACTOR * timeout
        } else {
            timeout
        };
        let left = limit.saturating_sub(age).min(timeout);
        self.stall_check = self.factory.runtime.clock.sleep(left);
        left.is_zero()
    }
}
