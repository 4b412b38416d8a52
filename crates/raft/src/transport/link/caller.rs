//! The side of a link that makes calls and opens streams.

use std::{
    collections::BTreeMap,
    io,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::{Clock, Duplex, NetError};
use catena_tls::Stream;
use tokio::{
    io::AsyncWriteExt,
    sync::{mpsc, oneshot},
};

use super::{
    CALLS_MAX, PREFACE,
    frame::{Frame, invalid},
    socket::{self, Side},
    streams::{StreamEnd, Streams},
};
use crate::Observer;

type Reply = oneshot::Sender<Result<Bytes, NetError>>;

/// An open link to a member. It closes when this handle and all its streams are dropped.
pub(in crate::transport) struct Link {
    requests: mpsc::Sender<Request>,
}

enum Request {
    Call {
        method: u32,
        limit: Duration,
        body: Bytes,
        reply: Reply,
    },
    Open {
        method: u32,
        stream: StreamEnd,
    },
}

impl Link {
    /// Begins a link on a new connection to the member `to`.
    pub(in crate::transport) async fn open(
        mut stream: Box<dyn Stream>,
        session: &str,
        to: u64,
        clock: Arc<dyn Clock>,
        observer: Arc<dyn Observer>,
    ) -> io::Result<Self> {
        let length =
            u8::try_from(session.len()).map_err(|_| invalid("the session id is too long"))?;
        stream
            .write_all(&[PREFACE, &[length], session.as_bytes()].concat())
            .await?;
        stream.flush().await?;

        let (requests, queue) = mpsc::channel(CALLS_MAX);
        let mut caller = Caller {
            queue,
            last_id: 0,
            unanswered: BTreeMap::new(),
            streams: Streams::new(to, observer.clone()),
        };
        // Ends with its connection, or with the last user of the link.
        tokio::spawn(async move {
            if let Err(error) = socket::run(stream, clock, &mut caller).await {
                tracing::debug!(peer = format_args!("{to:x}"), %error, "connection ended");
                observer.peer_failed(to);
            }
            caller.refuse_queued();
        });
        Ok(Self { requests })
    }

    /// Sends a request and waits for the answer. The peer gives up after `limit`, but the caller must
    /// limit the wait too.
    pub(in crate::transport) async fn call(
        &self,
        method: u32,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, NetError> {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Call {
            method,
            limit,
            body,
            reply,
        })
        .await?;
        let lost = |_| Err(NetError::Lost("the connection has ended".to_owned()));
        answer.await.unwrap_or_else(lost)
    }

    /// Opens a stream.
    pub(in crate::transport) async fn stream(&self, method: u32) -> Result<Duplex, NetError> {
        let (stream, duplex) = StreamEnd::new();
        self.send(Request::Open { method, stream }).await?;
        Ok(duplex)
    }

    async fn send(&self, request: Request) -> Result<(), NetError> {
        self.requests.send(request).await.map_err(|_| not_sent())
    }
}

fn not_sent() -> NetError {
    NetError::Unreachable("the connection is closed".to_owned())
}

struct Caller {
    queue: mpsc::Receiver<Request>,
    last_id: u32,
    unanswered: BTreeMap<u32, Reply>,
    streams: Streams,
}

impl Caller {
    /// The first frame of a request; `None` if the request is dropped instead.
    fn begin(&mut self, request: Request) -> Option<Frame> {
        // No call waits for so long that its id is used again.
        self.last_id = self.last_id.wrapping_add(1);
        let id = self.last_id;
        match request {
            Request::Call { reply, .. } if reply.is_closed() => None,
            Request::Call {
                method,
                limit,
                body,
                reply,
            } => {
                self.unanswered.insert(id, reply);
                Some(Frame::Call {
                    id,
                    method,
                    limit,
                    body,
                })
            }
            Request::Open { .. } if self.streams.is_full() => None,
            Request::Open { method, stream } => {
                self.streams.add(id, stream);
                Some(Frame::Open { id, method })
            }
        }
    }

    /// Tells the calls in the queue that they were certainly not sent.
    fn refuse_queued(mut self) {
        self.queue.close();
        while let Ok(request) = self.queue.try_recv() {
            if let Request::Call { reply, .. } = request {
                let _given_up = reply.send(Err(not_sent()));
            }
        }
    }
}

impl Side for Caller {
    fn receive(&mut self, frame: Frame) -> io::Result<()> {
        match frame {
            Frame::Ping => {}
            Frame::Answer { id, result } => {
                let reply = self.unanswered.remove(&id);
                let reply = reply.ok_or_else(|| invalid("an answer belongs to no call"))?;
                let _given_up = reply.send(result);
            }
            Frame::Data { id, body } => self.streams.deliver(id, body),
            Frame::Close { id } => self.streams.remove(id),
            Frame::Call { .. } | Frame::Open { .. } => {
                return Err(invalid("the callee has made a call"));
            }
        }
        Ok(())
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Option<Frame>> {
        if let Poll::Ready(frame) = self.streams.poll_send(cx) {
            return Poll::Ready(Some(frame));
        }
        // The next answer wakes this task.
        while self.unanswered.len() < CALLS_MAX {
            match ready!(self.queue.poll_recv(cx)) {
                Some(request) => {
                    if let Some(frame) = self.begin(request) {
                        return Poll::Ready(Some(frame));
                    }
                }
                None if self.streams.is_empty() => return Poll::Ready(None),
                None => break,
            }
        }
        Poll::Pending
    }
}
