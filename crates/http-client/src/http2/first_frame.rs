//! Reads an HTTP/2 server's first frame while h2 handles the connection.
//!
//! The first frame must be SETTINGS (RFC 9113, section 3.4). It contains the limit of concurrent
//! streams, and shows whether the server speaks HTTP/2 at all. For example, these 15 bytes allow 100 streams:
//!
//! ```text
//!   00 00 06   04        00     00 00 00 00   00 03                   00 00 00 64
//!   length 6   SETTINGS  flags  stream 0      MAX_CONCURRENT_STREAMS  100
//! ```
//!
//! A later change of the limit is not noticed here; h2 enforces it. In practice servers do not
//! change it.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::oneshot,
};

/// A frame header: length (3 bytes), type (1), flags (1), stream id (4).
const FRAME_HEADER_BYTES: usize = 9;

const TYPE_SETTINGS: u8 = 4;

/// One setting: identifier (2 bytes), value (4).
const SETTING_BYTES: usize = 6;

const MAX_CONCURRENT_STREAMS: u16 = 3;

/// The longest part of the frame that is read; real ones are much shorter. If the limit of streams
/// is not within it, the connection counts as unlimited.
const FIRST_FRAME_BYTES_MAX: usize = 1024;

/// The start of a TLS alert, with which a TLS server rejects plain text. The second byte is the
/// same in all versions of TLS.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// The first frame, or what was received in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FirstFrame {
    /// SETTINGS with this limit of concurrent streams.
    Settings { streams_max: u32 },
    /// A TLS alert: the server expects TLS.
    Tls,
    /// Something else. h2 will fail the connection.
    Other,
}

/// Passes all data through and reports the first frame.
#[derive(Debug)]
pub(crate) struct FirstFrameReader<T> {
    io: T,
    /// The data received so far, and where to send the frame. `None` once it is sent.
    pending: Option<(Vec<u8>, oneshot::Sender<FirstFrame>)>,
}

impl<T> FirstFrameReader<T> {
    /// Wraps a connection. The receiver gets the first frame, or an error if the connection ends
    /// before.
    pub(crate) fn new(io: T) -> (Self, oneshot::Receiver<FirstFrame>) {
        let (frame_sender, first_frame) = oneshot::channel();
        let pending = Some((Vec::new(), frame_sender));
        (Self { io, pending }, first_frame)
    }

    fn inspect(&mut self, read: &[u8]) {
        let Some((mut received, frame_sender)) = self.pending.take() else {
            return;
        };
        let room = FIRST_FRAME_BYTES_MAX - received.len();
        received.extend_from_slice(&read[..read.len().min(room)]);
        match parse_first_frame(&received) {
            // The receiver may be gone.
            Some(first_frame) => drop(frame_sender.send(first_frame)),
            None => self.pending = Some((received, frame_sender)),
        }
    }
}

/// Parses the first frame. `None` if more data is needed.
fn parse_first_frame(received: &[u8]) -> Option<FirstFrame> {
    if received.starts_with(&TLS_ALERT) {
        return Some(FirstFrame::Tls);
    }

    let head = received.get(..FRAME_HEADER_BYTES)?;
    if head[3] != TYPE_SETTINGS {
        return Some(FirstFrame::Other);
    }

    let length = usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
    let end = (FRAME_HEADER_BYTES + length).min(FIRST_FRAME_BYTES_MAX);
    let (settings, _incomplete) = received
        .get(FRAME_HEADER_BYTES..end)?
        .as_chunks::<SETTING_BYTES>();

    let mut streams_max = u32::MAX;
    for setting in settings {
        if setting[..2] == MAX_CONCURRENT_STREAMS.to_be_bytes() {
            streams_max = u32::from_be_bytes([setting[2], setting[3], setting[4], setting[5]]);
        }
    }
    Some(FirstFrame::Settings { streams_max })
}

impl<T: AsyncRead + Unpin> AsyncRead for FirstFrameReader<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.io).poll_read(cx, buf);
        let read = &buf.filled()[before..];
        if !read.is_empty() && self.pending.is_some() {
            self.inspect(read);
        }
        polled
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for FirstFrameReader<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    /// A SETTINGS frame with the limit as its second setting.
    fn settings(streams_max: u32) -> Vec<u8> {
        let mut frame = vec![0, 0, 12, TYPE_SETTINGS, 0, 0, 0, 0, 0];
        frame.extend([0, 4, 0, 1, 0, 0]);
        frame.extend(MAX_CONCURRENT_STREAMS.to_be_bytes());
        frame.extend(streams_max.to_be_bytes());
        frame
    }

    #[test]
    fn first_frame_is_parsed_once_complete() {
        let frame = settings(70_000);
        for length in 0..frame.len() {
            assert_eq!(parse_first_frame(&frame[..length]), None, "{length}");
        }

        let streams_max = 70_000;
        let whole = Some(FirstFrame::Settings { streams_max });
        assert_eq!(parse_first_frame(&frame), whole);

        let more = [frame.as_slice(), &[0; 100]].concat();
        assert_eq!(parse_first_frame(&more), whole);

        let none = [0, 0, 0, TYPE_SETTINGS, 0, 0, 0, 0, 0];
        let streams_max = u32::MAX;
        assert_eq!(
            parse_first_frame(&none),
            Some(FirstFrame::Settings { streams_max })
        );
        assert_eq!(
            parse_first_frame(&[0x15, 3, 3, 0, 2, 2, 70]),
            Some(FirstFrame::Tls)
        );
        assert_eq!(
            parse_first_frame(b"HTTP/1.1 400 Bad Request"),
            Some(FirstFrame::Other)
        );
    }

    /// A connection whose other end sends these bytes a few at a time and closes.
    fn server(received: &[u8]) -> impl AsyncRead + Unpin + use<> {
        let (mut server, listener) = duplex(3);
        let received = received.to_vec();
        catena_util::task::spawn(async move { server.write_all(&received).await });
        listener
    }

    #[tokio::test]
    async fn data_is_passed_through_and_first_frame_reported() {
        let received = [settings(7).as_slice(), b"more"].concat();
        let (mut reader, first_frame) = FirstFrameReader::new(server(&received));
        let mut read = Vec::new();
        reader.read_to_end(&mut read).await.unwrap();
        assert_eq!(read, received);
        assert_eq!(
            first_frame.await,
            Ok(FirstFrame::Settings { streams_max: 7 })
        );

        let (mut reader, first_frame) = FirstFrameReader::new(server(&received[..5]));
        reader.read_to_end(&mut read).await.unwrap();
        drop(reader);
        assert!(
            first_frame.await.is_err(),
            "the connection ended before the frame was complete"
        );
    }
}
