//! A session: the server's side of one client's stream.
//!
//! A session is one task, which receives messages, delivers messages and sends heartbeats at the
//! same time. [`ChatStream`], the response, owns the task. So the task ends and frees everything
//! when the server drops the response: when the client disconnects, or at the deadline.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use catena_api::example::{Leave, Message, message::Frame};
use catena_middleware::{
    Deadline, RequestContext,
    error::{Error, Result, reasons},
};
use futures_util::{FutureExt, Stream};
use parking_lot::Mutex;
use tokio::sync::{SetOnce, mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::{heartbeat::Activity, metrics::GaugeGuard, service::Shared};

/// The capacity of a client's outbox. Further messages are in the room's log or in the store, where
/// they do not use memory for each client.
const OUTBOX_MAX: usize = 64;

/// A message or an error for a client. Clients share the messages in the log of their room.
pub(super) type Outgoing = Result<Arc<Message>, Status>;

/// The messages for a client. The stream ends with an error if the client breaks a rule, is lost or
/// reads too slowly, or if the store is unavailable.
#[derive(Debug)]
pub struct ChatStream {
    messages: mpsc::Receiver<Outgoing>,
    activity: Arc<Activity>,
    _session: AbortOnDropHandle<()>,
}

impl Stream for ChatStream {
    type Item = Result<Message, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let message = ready!(self.messages.poll_recv(cx));
        if let Some(Ok(message)) = &message {
            self.activity.on_read(message);
        }
        Poll::Ready(message.map(|message| message.map(Arc::unwrap_or_clone)))
    }
}

/// The state of one client.
pub(super) struct Session {
    pub(super) service: Arc<Shared>,
    pub(super) outbox: mpsc::Sender<Outgoing>,
    pub(super) activity: Arc<Activity>,
    /// The client has got all messages of its room up to this `seq`. `None` before it joins one.
    pub(super) delivered_seq: Mutex<Option<u64>>,
    /// Set when the client has finished sending: the stream ends after this `seq`.
    pub(super) end_seq: SetOnce<u64>,
    _gauge_guard: GaugeGuard,
}

/// Starts the session of a client that sends `input`.
pub(super) fn start<S>(service: Arc<Shared>, input: S) -> ChatStream
where
    S: Stream<Item = Result<Message, Status>> + Send + 'static,
{
    // One slot is reserved for the last message, so that a session can end although its client does
    // not read.
    let (outbox, messages) = mpsc::channel(OUTBOX_MAX + 1);
    let last = outbox.clone().try_reserve_owned();
    let last = last.expect("a new queue has a free place");

    let activity = Arc::new(Activity::default());
    let session = Session {
        outbox,
        activity: activity.clone(),
        delivered_seq: Mutex::new(None),
        end_seq: SetOnce::new(),
        _gauge_guard: GaugeGuard::new(&service.metrics.clients),
        service: service.clone(),
    };

    let has_deadline = Deadline::current().is_some();
    let task = async move {
        let ended = session.run(input, has_deadline).await;
        // Errors are recorded for the log line of the request.
        if let (Err(error), Some(context)) = (&ended, RequestContext::current()) {
            context.set_error(error);
        }
        if let Some(message) = ended.map_err(Status::from).transpose() {
            last.send(message.map(Arc::new));
        }
    };

    let task = match RequestContext::current() {
        Some(context) => service.sessions.spawn(context.scope(task).boxed()),
        None => service.sessions.spawn(task.boxed()),
    };
    ChatStream {
        messages,
        activity,
        _session: AbortOnDropHandle::new(task),
    }
}

impl Session {
    /// Runs until the session ends. Returns the last message for the client, if there is one.
    async fn run<S>(&self, input: S, has_deadline: bool) -> Result<Option<Message>>
    where
        S: Stream<Item = Result<Message, Status>> + Send,
    {
        let (joined, reader) = oneshot::channel();
        tokio::select! {
            biased;
            () = self.service.draining.cancelled() => Ok(Some(self.leave("draining"))),
            ended = self.receive(input, joined) => ended.map(|()| None),
            ended = self.deliver(reader) => ended.map(|()| None),
            lost = self.send_heartbeats(), if !has_deadline => Err(lost),
        }
    }

    fn leave(&self, reason: &str) -> Message {
        let leave = Leave {
            reason: reason.to_owned(),
            after_seq: *self.delivered_seq.lock(),
        };
        frame(Frame::Leave(leave))
    }
}

/// A message that has only a frame.
pub(super) fn frame(frame: Frame) -> Message {
    Message {
        frame: Some(frame),
        ..Message::default()
    }
}

/// The store did not respond in time, or refused the request. The cause is only logged.
pub(super) fn unavailable(error: catena_client::Error) -> Error {
    Error::of(&reasons::UNAVAILABLE).with_source(error)
}
