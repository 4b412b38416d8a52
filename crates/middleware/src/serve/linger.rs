//! [`Linger`]: reads what a client is still sending after its last response.
//!
//! If a socket with unread data is closed, the kernel resets the connection. A client that is still
//! uploading then gets an error instead of the response, such as a 413. So the server first closes only
//! its own direction, and discards what arrives, as nginx does (`lingering_close`).

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, ReadBuf},
    time::{Instant, Sleep, sleep},
};

/// A client that sends nothing for this time has stopped sending.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// The longest time for which a client's data is discarded.
const TOTAL_MAX: Duration = Duration::from_secs(30);

const READ_BYTES: usize = 16 << 10;

pub(super) struct Linger {
    end: Instant,
    timer: Pin<Box<Sleep>>,
}

impl Linger {
    pub(super) fn start() -> Self {
        Self {
            end: Instant::now() + TOTAL_MAX,
            timer: Box::pin(sleep(IDLE_MAX)),
        }
    }

    /// Discards data until the client closes the connection, or a time limit has passed.
    pub(super) fn poll(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let mut discarded = [0; READ_BYTES];
        loop {
            let mut buffer = ReadBuf::new(&mut discarded);
            match Pin::new(&mut *stream).poll_read(cx, &mut buffer) {
                Poll::Pending => return self.timer.as_mut().poll(cx),
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() && Instant::now() < self.end => {
                    self.timer.as_mut().reset(Instant::now() + IDLE_MAX);
                }
                Poll::Ready(_ended) => return Poll::Ready(()),
            }
        }
    }
}
