//! An HTTP/2 connection to a server.

use std::{
    io::{self, ErrorKind, Read},
    mem,
    net::{SocketAddr, TcpStream},
};

use super::{
    frame::{self, FrameHeader, HEAD_BYTES, WINDOW_BYTES, WINDOW_BYTES_MAX},
    hpack::HeaderTable,
    message_decoder::MessageDecoder,
    send_buffer::SendBuffer,
};

/// Size of the read buffer: a response with 1000 values of 256 bytes fits into it.
const INPUT_BYTES: usize = 512 * 1024;
/// Number of received bytes after which a WINDOW_UPDATE is sent.
const WINDOW_UPDATE_BYTES: u32 = 1 << 28;

/// Something received from a server.
#[derive(Debug)]
pub(crate) enum Event<'a> {
    /// A part of a message, and whether it is the last part.
    Part {
        stream: u32,
        bytes: &'a [u8],
        last: bool,
    },
    /// The end of a stream, successful or not. A unary call that failed has no message.
    Ended { stream: u32 },
}

/// Whether the client will send more messages on a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum More {
    Follows,
    Ends,
}

/// A non-blocking connection. Requests are buffered until [`Connection::flush`].
#[derive(Debug)]
pub(crate) struct Connection {
    socket: TcpStream,
    authority: String,
    headers: HeaderTable,
    next_stream: u32,
    /// Received bytes for which no WINDOW_UPDATE has been sent yet.
    unacknowledged: u32,
    output: SendBuffer,
    /// The read buffer. Pages that were never written to use no memory, so an idle connection needs
    /// little.
    input: Vec<u8>,
    filled: usize,
    /// Whether the server has sent its SETTINGS frame.
    accepted: bool,
    decoder: MessageDecoder,
}

impl Connection {
    /// Connects and writes the client preface to the buffer.
    pub(super) fn open(address: SocketAddr) -> io::Result<Self> {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;

        let mut output = SendBuffer::new();
        let mut settings = Vec::new();
        for (name, value) in [
            (frame::ENABLE_PUSH, 0),
            (frame::INITIAL_WINDOW_SIZE, WINDOW_BYTES_MAX),
        ] {
            settings.extend_from_slice(&name.to_be_bytes());
            settings.extend_from_slice(&u32::to_be_bytes(value));
        }
        frame::put(frame::SETTINGS, 0, 0, &settings, output.frames());

        let more = (WINDOW_BYTES_MAX - WINDOW_BYTES).to_be_bytes();
        frame::put(frame::WINDOW_UPDATE, 0, 0, &more, output.frames());
        Ok(Self {
            socket,
            authority: address.to_string(),
            headers: HeaderTable::default(),
            next_stream: 1,
            unacknowledged: 0,
            output,
            input: vec![0; INPUT_BYTES],
            filled: 0,
            accepted: false,
            decoder: MessageDecoder::default(),
        })
    }

    pub(super) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Whether the server has accepted the connection, which its SETTINGS frame shows.
    pub(crate) fn is_accepted(&self) -> bool {
        self.accepted
    }

    /// Starts a call to `path` with a first message; returns the stream.
    pub(crate) fn call(&mut self, path: &str, message: &[u8], more: More) -> u32 {
        let stream = self.next_stream;
        self.next_stream += 2;

        let output = self.output.frames();
        let at = output.len();
        let mut head = FrameHeader {
            length: 0,
            kind: frame::HEADERS,
            flags: frame::END_HEADERS,
            stream,
        };
        head.encode(output);

        self.headers.request(path, &self.authority, output);
        head.length = output.len() - at - HEAD_BYTES;
        head.write_length(&mut output[at..]);
        self.send(stream, message, more);
        stream
    }

    /// Sends another message, with its gRPC prefix, on a stream whose previous message was
    /// answered.
    pub(crate) fn send(&mut self, stream: u32, message: &[u8], more: More) {
        let flags = match more {
            More::Follows => 0,
            More::Ends => frame::END_STREAM,
        };
        self.output.message(stream, message, flags);
    }

    /// Writes the buffered frames, as far as the socket accepts them.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.output.flush(&self.socket)
    }

    /// Reads and handles everything that has been received.
    pub(crate) fn receive(&mut self, mut on: impl FnMut(Event<'_>)) -> io::Result<()> {
        loop {
            match self.socket.read(&mut self.input[self.filled..]) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => {
                    self.filled += count;
                    let drained = self.filled < self.input.len();
                    self.parse(&mut on)?;
                    if drained {
                        return Ok(());
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Handles all complete frames in the read buffer.
    fn parse(&mut self, on: &mut impl FnMut(Event<'_>)) -> io::Result<()> {
        // Taken out of `self`, because frames borrow from it.
        let mut input = mem::take(&mut self.input);
        let mut at = 0;
        let mut result = Ok(());
        while let Some(head) = FrameHeader::decode(&input[at..self.filled]) {
            let end = at + HEAD_BYTES + head.length;
            if end > self.filled {
                break;
            }
            result = self.frame(head, &input[at + HEAD_BYTES..end], on);
            at = end;
            if result.is_err() {
                break;
            }
        }

        input.copy_within(at..self.filled, 0);
        self.filled -= at;
        self.input = input;
        result
    }

    fn frame(
        &mut self,
        head: FrameHeader,
        payload: &[u8],
        on: &mut impl FnMut(Event<'_>),
    ) -> io::Result<()> {
        let stream = head.stream;
        match head.kind {
            frame::DATA => self.data(head, payload, on)?,
            // Response headers are not decoded. A call was successful if it has a message.
            frame::HEADERS if head.flags & frame::END_STREAM != 0 => self.ended(stream, on),
            frame::RST_STREAM => self.ended(stream, on),
            frame::SETTINGS | frame::PING if head.flags & frame::ACK == 0 => {
                let echoed = if head.kind == frame::PING {
                    payload
                } else {
                    self.accepted = true;
                    self.output.settings(payload);
                    &[]
                };
                frame::put(head.kind, frame::ACK, 0, echoed, self.output.frames());
            }
            frame::WINDOW_UPDATE => self.output.window_update(stream, payload),
            frame::GOAWAY => {
                let text = String::from_utf8_lossy(payload.get(8..).unwrap_or_default());
                return Err(io::Error::other(format!(
                    "the server closed the connection: {text}"
                )));
            }
            // Response headers and acknowledgements of our settings need no action.
            _ => {}
        }
        Ok(())
    }

    fn data(
        &mut self,
        head: FrameHeader,
        payload: &[u8],
        on: &mut impl FnMut(Event<'_>),
    ) -> io::Result<()> {
        if head.flags & frame::PADDED != 0 {
            return Err(io::Error::other("padded frames are not supported"));
        }

        let stream = head.stream;
        self.decoder.take(stream, payload, &mut |bytes, last| {
            on(Event::Part {
                stream,
                bytes,
                last,
            });
        });

        self.unacknowledged += u32::try_from(payload.len()).map_err(|_| ErrorKind::InvalidData)?;
        if self.unacknowledged > WINDOW_UPDATE_BYTES {
            let given = self.unacknowledged.to_be_bytes();
            frame::put(frame::WINDOW_UPDATE, 0, 0, &given, self.output.frames());
            self.unacknowledged = 0;
        }
        if head.flags & frame::END_STREAM != 0 {
            self.ended(stream, on);
        }
        Ok(())
    }

    fn ended(&mut self, stream: u32, on: &mut impl FnMut(Event<'_>)) {
        self.decoder.end(stream);
        self.output.end(stream);
        on(Event::Ended { stream });
    }
}
