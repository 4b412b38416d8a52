//! The side of a link that answers calls and serves streams.

use std::{
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Clock, NetError, Service};
use catena_tls::Stream;
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::io::AsyncReadExt;

use super::{
    CALLS_MAX, PREFACE,
    frame::{Frame, invalid},
    socket::{self, Side},
    streams::{StreamEnd, Streams},
};
use crate::{Observer, runtime::timeout};

/// Reads the beginning of a link, and returns the session id in it.
pub(in crate::transport) async fn read_session(stream: &mut Box<dyn Stream>) -> io::Result<String> {
    let mut preface = [0; PREFACE.len()];
    stream.read_exact(&mut preface).await?;
    if preface != PREFACE {
        return Err(invalid("the connection is no link"));
    }
    let mut session = vec![0; stream.read_u8().await?.into()];
    stream.read_exact(&mut session).await?;
    Ok(String::from_utf8_lossy(&session).into_owned())
}

/// Serves the rest of a link of the member `from`, until the link ends.
pub(in crate::transport) async fn serve(
    stream: Box<dyn Stream>,
    from: u64,
    service: &dyn Service,
    clock: &Arc<dyn Clock>,
    observer: &Arc<dyn Observer>,
) -> io::Result<()> {
    let mut callee = Callee {
        from,
        service,
        clock: clock.as_ref(),
        observer: observer.as_ref(),
        calls: FuturesUnordered::new(),
        streams: Streams::new(from, observer.clone()),
    };
    socket::run(stream, clock.clone(), &mut callee).await
}

struct Callee<'a> {
    from: u64,
    service: &'a dyn Service,
    clock: &'a dyn Clock,
    observer: &'a dyn Observer,
    /// Each yields the answer to a call.
    calls: FuturesUnordered<BoxFuture<'a, Frame>>,
    streams: Streams,
}

impl Callee<'_> {
    fn begin_call(&self, id: u32, method: u32, limit: Duration, body: Bytes) {
        let Self {
            from,
            service,
            clock,
            observer,
            ..
        } = *self;
        observer.peer_received(from, body.len());
        self.calls.push(Box::pin(async move {
            let result = timeout(clock, limit, service.call(from, method, body)).await;
            let result = result.unwrap_or(Err(NetError::Timeout));
            if let Ok(body) = &result {
                observer.peer_sent(from, body.len());
            }
            Frame::Answer { id, result }
        }));
    }
}

impl Side for Callee<'_> {
    fn receive(&mut self, frame: Frame) -> io::Result<()> {
        match frame {
            Frame::Ping => {}
            Frame::Call { .. } if self.calls.len() >= CALLS_MAX => {
                return Err(invalid("too many calls"));
            }
            Frame::Call {
                id,
                method,
                limit,
                body,
            } => self.begin_call(id, method, limit, body),
            Frame::Open { .. } if self.streams.is_full() => {
                return Err(invalid("too many streams"));
            }
            Frame::Open { id, method } => {
                let (stream, duplex) = StreamEnd::new();
                self.streams.add(id, stream);
                // Ends with the stream.
                tokio::spawn(self.service.stream(self.from, method, duplex));
            }
            Frame::Data { id, body } => self.streams.deliver(id, body),
            Frame::Close { id } => self.streams.remove(id),
            Frame::Answer { .. } => return Err(invalid("the caller has sent an answer")),
        }
        Ok(())
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Option<Frame>> {
        if !self.calls.is_empty()
            && let Poll::Ready(Some(answer)) = self.calls.poll_next_unpin(cx)
        {
            return Poll::Ready(Some(answer));
        }
        self.streams.poll_send(cx).map(Some)
    }
}
