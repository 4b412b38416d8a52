//! The open streams of one side of a link.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use catena_runtime::{Duplex, NetError, STREAM_FRAMES_MAX};
use tokio::sync::mpsc;

use super::frame::Frame;
use crate::Observer;

/// Maximum number of streams of a link. A member opens one at a time, and an earlier one may be closing.
const STREAMS_MAX: usize = 16;

/// The link's end of a [`Duplex`].
pub(super) struct StreamEnd {
    outgoing: mpsc::Receiver<Bytes>,
    /// `None` once the stream must be closed.
    incoming: Option<mpsc::Sender<Result<Bytes, NetError>>>,
}

impl StreamEnd {
    /// Creates both ends of a stream.
    pub(super) fn new() -> (Self, Duplex) {
        let (tx, outgoing) = mpsc::channel(STREAM_FRAMES_MAX);
        let (incoming, rx) = mpsc::channel(STREAM_FRAMES_MAX);
        let incoming = Some(incoming);
        (Self { outgoing, incoming }, Duplex { tx, rx })
    }
}

/// The streams with one peer. Dropping this ends each of them with an error.
pub(super) struct Streams {
    open: Vec<(u32, StreamEnd)>,
    peer: u64,
    observer: Arc<dyn Observer>,
}

impl Streams {
    pub(super) fn new(peer: u64, observer: Arc<dyn Observer>) -> Self {
        Self {
            open: Vec::new(),
            peer,
            observer,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.open.len() >= STREAMS_MAX
    }

    pub(super) fn add(&mut self, id: u32, stream: StreamEnd) {
        self.open.push((id, stream));
    }

    /// Ends a stream that the peer has closed. Its user still gets the frames that have arrived.
    pub(super) fn remove(&mut self, id: u32) {
        self.open.retain(|(open, _)| *open != id);
    }

    /// Passes a frame to the user of a stream. The stream is closed if its user is gone, or has not taken
    /// [`STREAM_FRAMES_MAX`] earlier frames, so that it never has a gap.
    pub(super) fn deliver(&mut self, id: u32, body: Bytes) {
        self.observer.peer_received(self.peer, body.len());
        // This side may have closed the stream while the frame was on its way.
        if let Some((_, stream)) = self.open.iter_mut().find(|(open, _)| *open == id) {
            stream
                .incoming
                .take_if(|incoming| incoming.try_send(Ok(body)).is_err());
        }
    }

    /// The next frame for the peer.
    pub(super) fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Frame> {
        for (id, stream) in &mut self.open {
            let id = *id;
            match stream.outgoing.poll_recv(cx) {
                Poll::Ready(Some(body)) => {
                    self.observer.peer_sent(self.peer, body.len());
                    return Poll::Ready(Frame::Data { id, body });
                }
                Poll::Pending if stream.incoming.is_some() => {}
                Poll::Pending | Poll::Ready(None) => {
                    self.remove(id);
                    return Poll::Ready(Frame::Close { id });
                }
            }
        }
        Poll::Pending
    }
}

impl Drop for Streams {
    fn drop(&mut self) {
        for incoming in self
            .open
            .drain(..)
            .filter_map(|(_, stream)| stream.incoming)
        {
            // If its queue is full, the user only sees the end of the stream.
            let _full =
                incoming.try_send(Err(NetError::Lost("the connection has ended".to_owned())));
        }
    }
}
