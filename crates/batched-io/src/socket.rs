//! [`Socket`]: what a stream shares with the batch.

use std::{
    future::poll_fn,
    io,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{net::TcpStream, time::timeout};

/// How long the unsent data of a dropped stream waits at most for a peer that does not read.
pub(crate) const LINGER: Duration = Duration::from_secs(30);

/// A socket and its unsent data.
#[derive(Debug)]
pub(crate) struct Socket(pub(crate) Mutex<State>);

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) stream: TcpStream,
    /// Empty if the phase is [`Phase::Idle`].
    pub(crate) unsent: Vec<u8>,
    pub(crate) phase: Phase,
    /// Why data could not be sent, until a write has reported it.
    pub(crate) error: Option<io::Error>,
    /// The task that waits until `unsent` is empty.
    writer: Option<Waker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Idle,
    /// The socket is in a batch.
    Batched,
    /// The kernel's buffer was full, and a task sends the rest. Further writes wait for it.
    Blocked,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State {
            stream,
            unsent: Vec::new(),
            phase: Phase::Idle,
            error: None,
            writer: None,
        })))
    }

    /// Sends the data of a socket that leaves its batch.
    pub(crate) fn send(self: Arc<Self>) {
        let mut state = self.0.lock();
        if state.try_send() {
            return state.set_idle();
        }
        state.phase = Phase::Blocked;
        drop(state);
        tokio::spawn(self.send_when_writable());
    }

    async fn send_when_writable(self: Arc<Self>) {
        let send = |cx: &mut Context<'_>| {
            let mut state = self.0.lock();
            while !state.try_send() {
                // If the socket has failed, the next write reports that.
                let _failed = ready!(state.stream.poll_write_ready(cx));
            }
            state.set_idle();
            Poll::Ready(())
        };
        // As long as the stream exists, its owner decides how long to wait.
        while timeout(LINGER, poll_fn(send)).await.is_err() && Arc::strong_count(&self) > 1 {}
    }
}

impl State {
    /// Sends as much as the kernel takes. Returns whether nothing is left. An error discards the rest.
    pub(crate) fn try_send(&mut self) -> bool {
        while !self.unsent.is_empty() {
            match self.stream.try_write(&self.unsent) {
                Ok(sent) => drop(self.unsent.drain(..sent)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(error) => (self.unsent, self.error) = (Vec::new(), Some(error)),
            }
        }
        true
    }

    /// Waits until all data is sent, so that the caller can use the stream itself.
    pub(crate) fn poll_sent(&mut self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        if self.phase == Phase::Blocked || !self.try_send() {
            self.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(self.error.take().map_or(Ok(()), Err))
    }

    fn set_idle(&mut self) {
        // An idle connection keeps no buffer.
        (self.phase, self.unsent) = (Phase::Idle, Vec::new());
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }
}
