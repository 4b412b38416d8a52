//! A raw HTTP/2 client that can send frames which no library would produce.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::{Context, Result, bail};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpSocket, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    time::{Instant, timeout_at},
};

/// The HTTP/2 connection preface, which a client sends first.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const PRIORITY: u8 = 2;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;
pub(crate) const GOAWAY: u8 = 7;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;

pub(crate) const END_STREAM: u8 = 1;
pub(crate) const ACK: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;

/// The error code CANCEL.
pub(crate) const CANCEL: u32 = 8;

/// Time limit for an expected frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);

/// The largest payload that a member may send: the protocol's default, which this client never
/// raises.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;

/// A connection that sends arbitrary bytes.
pub(crate) struct RawConnection {
    reads: OwnedReadHalf,
    writes: OwnedWriteHalf,
}

/// A frame received from the member.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) kind: u8,
    pub(crate) stream: u32,
    pub(crate) payload: Vec<u8>,
}

/// How the member closed a connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Closure {
    /// With a GOAWAY frame: its error code and debug data.
    GoAway(u32, String),
    /// Without a GOAWAY frame.
    Closed,
}

impl RawConnection {
    /// Connects and sends nothing.
    pub(crate) async fn connect(address: &str) -> Result<Self> {
        Ok(Self::new(TcpStream::connect(address).await?))
    }

    /// Connects from another loopback address, so that limits per address do not affect other
    /// clients.
    pub(crate) async fn connect_from(from: Ipv4Addr, address: &str) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((from, 0).into())?;
        Ok(Self::new(socket.connect(address.parse()?).await?))
    }

    /// Connects and sends the preface and a SETTINGS frame with these pairs of id and value.
    pub(crate) async fn open(address: &str, settings: &[(u16, u32)]) -> Result<Self> {
        let mut raw = Self::connect(address).await?;
        let greeting = [PREFACE, &frame(SETTINGS, 0, 0, &pairs(settings))].concat();
        raw.write(&greeting).await?;
        Ok(raw)
    }

    fn new(stream: TcpStream) -> Self {
        let (reads, writes) = stream.into_split();
        Self { reads, writes }
    }

    /// Writes bytes.
    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.writes.write_all(bytes).await?)
    }

    /// Writes `bytes` `times` times, or until the member closes the connection. Received frames are
    /// read and discarded meanwhile, so that the member never has to wait for this client. Returns
    /// how the member closed the connection, if it did.
    pub(crate) async fn flood(self, bytes: &[u8], times: usize) -> Result<Option<Closure>> {
        let Self {
            mut reads,
            mut writes,
        } = self;
        let listening = tokio::spawn(async move { end_of(&mut reads, None).await });
        for _ in 0..times {
            if listening.is_finished() || writes.write_all(bytes).await.is_err() {
                return Ok(Some(listening.await??));
            }
        }

        // The member may be about to close the connection. It answers a PING only after it has
        // processed everything before it.
        let _may_be_closed = writes.write_all(&frame(PING, 0, 0, &LAST_PING)).await;
        let end = listening.await??;
        Ok((end != PONG).then_some(end))
    }

    /// The next frame, or `None` if the member has closed the connection.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>> {
        next_frame(&mut self.reads, Instant::now() + FRAME_TIMEOUT).await
    }

    /// Like [`Self::next`], with ten times the time limit.
    pub(crate) async fn next_slow(&mut self) -> Result<Option<Frame>> {
        let deadline = Instant::now() + 10 * FRAME_TIMEOUT;
        next_frame(&mut self.reads, deadline).await
    }

    /// Reads until the member closes the connection.
    pub(crate) async fn end(&mut self) -> Result<Closure> {
        end_of(&mut self.reads, Some(Instant::now() + FRAME_TIMEOUT)).await
    }

    /// Reads until a frame of type `kind` arrives.
    pub(crate) async fn until(&mut self, kind: u8) -> Result<Frame> {
        loop {
            let frame = self.next().await?.context("the connection is closed")?;
            if frame.kind == kind {
                return Ok(frame);
            }
            if frame.kind == GOAWAY {
                bail!("the connection was closed: {frame:?}");
            }
        }
    }
}

/// The payload of the final PING.
const LAST_PING: [u8; 8] = *b"the last";

/// A marker for the response to the final PING.
const PONG: Closure = Closure::GoAway(u32::MAX, String::new());

/// Reads until the member closes the connection or answers the final PING. Without a deadline, the
/// time limit applies to each frame.
async fn end_of(reads: &mut OwnedReadHalf, deadline: Option<Instant>) -> Result<Closure> {
    loop {
        let deadline = deadline.unwrap_or_else(|| Instant::now() + FRAME_TIMEOUT);
        match next_frame(reads, deadline).await? {
            None => return Ok(Closure::Closed),
            Some(frame) if frame.kind == PING && frame.payload == LAST_PING => return Ok(PONG),
            Some(frame) if frame.kind == GOAWAY => {
                let code = frame.payload.get(4..8).context("GOAWAY has a code")?;
                let code = u32::from_be_bytes(code.try_into()?);
                let text = String::from_utf8_lossy(&frame.payload[8..]).into_owned();
                return Ok(Closure::GoAway(code, text));
            }
            Some(_) => {}
        }
    }
}

async fn next_frame(reads: &mut OwnedReadHalf, deadline: Instant) -> Result<Option<Frame>> {
    let mut head = [0; 9];
    let read = timeout_at(deadline, reads.read_exact(&mut head)).await;
    // A reset by the member counts as closed.
    if read.context("no frame received in time")?.is_err() {
        return Ok(None);
    }

    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
    if length > PAYLOAD_BYTES_MAX {
        bail!("a frame of {length} bytes");
    }

    let mut payload = vec![0; length];
    let read = timeout_at(deadline, reads.read_exact(&mut payload)).await;
    if read.context("an incomplete frame was received")?.is_err() {
        return Ok(None);
    }

    let stream = u32::from_be_bytes(head[5..9].try_into()?) & (u32::MAX >> 1);
    Ok(Some(Frame {
        kind: head[3],
        stream,
        payload,
    }))
}

/// Encodes a frame.
pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("frames are short");
    let mut frame = length.to_be_bytes()[1..].to_vec();
    frame.extend([kind, flags]);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

/// Encodes the payload of a SETTINGS frame.
pub(crate) fn pairs(settings: &[(u16, u32)]) -> Vec<u8> {
    let pair = |(id, value): &(u16, u32)| [&id.to_be_bytes()[..], &value.to_be_bytes()].concat();
    settings.iter().flat_map(pair).collect()
}

/// The header block of a gRPC call to `path`, without compression.
pub(crate) fn head(path: &str) -> Vec<u8> {
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "member"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    let field = |(name, value): (&str, &str)| field(name, value);
    fields.into_iter().flat_map(field).collect()
}

/// Encodes a header field as an HPACK literal that is not indexed.
pub(crate) fn field(name: &str, value: &str) -> Vec<u8> {
    [&[0][..], &string(name), &string(value)].concat()
}

fn string(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    match text.len() {
        short @ 0..127 => bytes.push(short as u8),
        mut long => {
            bytes.push(127);
            long -= 127;
            while long >= 128 {
                bytes.push((long % 128) as u8 | 128);
                long /= 128;
            }
            bytes.push(long as u8);
        }
    }
    bytes.extend(text.as_bytes());
    bytes
}

/// A HEADERS frame that starts a call to `path`.
pub(crate) fn call(stream: u32, path: &str) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, stream, &head(path))
}

/// A DATA frame with one gRPC message that ends the stream.
pub(crate) fn message(stream: u32, message: &[u8]) -> Vec<u8> {
    frame(DATA, END_STREAM, stream, &envelope(message))
}

/// A message with the five-byte gRPC prefix.
pub(crate) fn envelope(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("messages are short");
    [&[0][..], &length.to_be_bytes(), message].concat()
}
