//! The send buffer of a connection, with flow control.

use std::{
    io::{self, ErrorKind, Write},
    net::TcpStream,
};

use super::frame::{self, PAYLOAD_BYTES_MAX, WINDOW_BYTES};

/// Messages of a stream that exceed a flow-control window.
#[derive(Debug)]
struct QueuedMessages {
    stream: u32,
    bytes: Vec<u8>,
    sent: usize,
    /// Flags of the last frame.
    flags: u8,
    /// The remaining window of the stream.
    window: i64,
}

/// Frames to be sent.
///
/// A message that fits into one frame, as nearly all do, is buffered immediately and counts only
/// against the connection's window. The stream's window is always sufficient for it, because it is
/// the only message of its stream or the previous message was answered. Larger messages are split
/// into frames and sent as both windows allow.
#[derive(Debug)]
pub(super) struct SendBuffer {
    bytes: Vec<u8>,
    written: usize,
    /// The remaining window of the connection.
    window: i64,
    /// The initial window of a new stream.
    initial: i64,
    waiting: Vec<QueuedMessages>,
}

impl SendBuffer {
    /// A buffer with the client preface.
    pub(super) fn new() -> Self {
        Self {
            bytes: frame::PREFACE.to_vec(),
            written: 0,
            window: WINDOW_BYTES.into(),
            initial: WINDOW_BYTES.into(),
            waiting: Vec::new(),
        }
    }

    /// The buffer for frames that are not subject to flow control.
    pub(super) fn frames(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Sends a message on a stream. It is the first one, or the previous one was answered.
    pub(super) fn message(&mut self, stream: u32, message: &[u8], flags: u8) {
        let length = i64::try_from(message.len()).expect("messages are short");
        let fits = message.len() <= PAYLOAD_BYTES_MAX && length <= self.window;
        if fits && self.waiting.is_empty() {
            self.window -= length;
            frame::put(frame::DATA, flags, stream, message, &mut self.bytes);
            return;
        }

        let queued = self
            .waiting
            .iter_mut()
            .find(|queued| queued.stream == stream);
        if let Some(queued) = queued {
            // Frame boundaries need not coincide with message boundaries.
            queued.bytes.extend_from_slice(message);
            queued.flags = flags;
            return;
        }

        self.waiting.push(QueuedMessages {
            stream,
            bytes: message.to_vec(),
            sent: 0,
            flags,
            window: self.initial,
        });
        self.send_queued();
    }

    /// Handles a WINDOW_UPDATE for a stream or, with stream 0, for the connection.
    pub(super) fn window_update(&mut self, stream: u32, payload: &[u8]) {
        let Some(more) = payload.first_chunk() else {
            return;
        };
        let more = i64::from(u32::from_be_bytes(*more) & 0x7fff_ffff);
        if stream == 0 {
            self.window += more;
        }
        for waiting in self.waiting.iter_mut().filter(|had| had.stream == stream) {
            waiting.window += more;
        }
        self.send_queued();
    }

    /// Handles the server's settings. A new initial window also changes the windows of existing
    /// streams.
    pub(super) fn settings(&mut self, payload: &[u8]) {
        let (settings, _incomplete) = payload.as_chunks();
        for &[n1, n0, v3, v2, v1, v0] in settings {
            if u16::from_be_bytes([n1, n0]) == frame::INITIAL_WINDOW_SIZE {
                let initial = i64::from(u32::from_be_bytes([v3, v2, v1, v0]));
                for waiting in &mut self.waiting {
                    waiting.window += initial - self.initial;
                }
                self.initial = initial;
            }
        }
        self.send_queued();
    }

    /// Discards queued data of a stream that has ended.
    pub(super) fn end(&mut self, stream: u32) {
        self.waiting.retain(|waiting| waiting.stream != stream);
    }

    fn send_queued(&mut self) {
        let (out, window) = (&mut self.bytes, &mut self.window);
        self.waiting.retain_mut(|waiting| !waiting.put(window, out));
    }

    /// Writes the buffered frames, as far as the socket accepts them.
    pub(super) fn flush(&mut self, mut socket: &TcpStream) -> io::Result<()> {
        while self.written < self.bytes.len() {
            match socket.write(&self.bytes[self.written..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.written += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.bytes.clear();
        self.written = 0;
        Ok(())
    }
}

impl QueuedMessages {
    /// Buffers as much as the windows allow; returns whether everything was buffered.
    fn put(&mut self, connection: &mut i64, out: &mut Vec<u8>) -> bool {
        loop {
            let rest = &self.bytes[self.sent..];
            let open = usize::try_from(self.window.min(*connection)).unwrap_or(0);
            let length = open.min(PAYLOAD_BYTES_MAX).min(rest.len());
            if length == 0 {
                return rest.is_empty();
            }
            let flags = if length == rest.len() { self.flags } else { 0 };
            frame::put(frame::DATA, flags, self.stream, &rest[..length], out);
            self.sent += length;
            let length = i64::try_from(length).expect("it fits into a frame");
            self.window -= length;
            *connection -= length;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::frame::{END_STREAM, FrameHeader, HEAD_BYTES},
        *,
    };

    /// The frames buffered since the last call: stream, length, and whether the stream ends.
    fn put_out(outgoing: &mut SendBuffer) -> Vec<(u32, usize, bool)> {
        let bytes = std::mem::take(outgoing.frames());
        let mut bytes = bytes.strip_prefix(frame::PREFACE).unwrap_or(&bytes);
        let mut frames = Vec::new();
        while let Some(head) = FrameHeader::decode(bytes) {
            assert_eq!(head.kind, frame::DATA);
            frames.push((head.stream, head.length, head.flags == END_STREAM));
            bytes = &bytes[HEAD_BYTES + head.length..];
        }
        assert!(bytes.is_empty());
        frames
    }

    fn setting(value: u32) -> Vec<u8> {
        let name = frame::INITIAL_WINDOW_SIZE.to_be_bytes();
        [&name[..], &value.to_be_bytes()].concat()
    }

    const FRAME: usize = PAYLOAD_BYTES_MAX;

    #[test]
    fn long_message_respects_both_windows() {
        let mut outgoing = SendBuffer::new();
        outgoing.message(1, &vec![7; 5 * FRAME], END_STREAM);

        // The initial window is 65,535 bytes, one byte less than four full frames.
        let first = [(1, FRAME, false); 3].into_iter();
        let first: Vec<_> = first.chain([(1, FRAME - 1, false)]).collect();
        assert_eq!(put_out(&mut outgoing), first);

        outgoing.window_update(1, &100_000_u32.to_be_bytes());
        assert_eq!(
            put_out(&mut outgoing),
            [],
            "the connection's window is exhausted"
        );

        outgoing.window_update(0, &10_u32.to_be_bytes());
        assert_eq!(put_out(&mut outgoing), [(1, 10, false)]);
        outgoing.window_update(0, &100_000_u32.to_be_bytes());
        assert_eq!(put_out(&mut outgoing), [(1, FRAME - 9, true)]);
    }

    #[test]
    fn blocked_stream_does_not_block_others() {
        let mut outgoing = SendBuffer::new();
        outgoing.settings(&setting(10));
        outgoing.message(1, &vec![7; FRAME + 1], END_STREAM);
        outgoing.message(3, &[7; 8], END_STREAM);
        assert_eq!(put_out(&mut outgoing), [(1, 10, false), (3, 8, true)]);
        // A larger initial window also applies to existing streams.
        outgoing.settings(&setting(20));
        assert_eq!(put_out(&mut outgoing), [(1, 10, false)]);
        outgoing.end(1);
        outgoing.window_update(1, &100_000_u32.to_be_bytes());
        assert_eq!(put_out(&mut outgoing), []);
    }

    #[test]
    fn messages_of_a_stream_stay_in_order() {
        let mut outgoing = SendBuffer::new();
        outgoing.settings(&setting(10));
        outgoing.message(1, &vec![7; FRAME + 1], 0);
        outgoing.message(1, &[8; 5], END_STREAM);
        outgoing.settings(&setting(1 << 20));
        let wanted = [(1, 10, false), (1, FRAME - 4, true)];
        assert_eq!(put_out(&mut outgoing), wanted);
    }
}
