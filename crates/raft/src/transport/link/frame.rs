//! The frames of a link. Numbers are in little endian.
//!
//! ```text
//! length of the body: u32 │ kind: u8 │ id: u32 │ method: u32 │ time limit in ms: u32 │ body
//! ```

use std::{io, time::Duration};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use catena_runtime::NetError;

use crate::transport::FRAME_BYTES_MAX;

const HEADER_BYTES: usize = 17;

const PING: u8 = 0;
const CALL: u8 = 1;
const ANSWER: u8 = 2;
const REFUSED: u8 = 3;
const FAILED: u8 = 4;
const TIMED_OUT: u8 = 5;
const OPEN: u8 = 6;
const DATA: u8 = 7;
const CLOSE: u8 = 8;

/// A message on a link. `id` is the number of its call or stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    /// Shows that the connection works. It gets no answer.
    Ping,
    Call {
        id: u32,
        method: u32,
        limit: Duration,
        body: Bytes,
    },
    Answer {
        id: u32,
        result: Result<Bytes, NetError>,
    },
    Open {
        id: u32,
        method: u32,
    },
    Data {
        id: u32,
        body: Bytes,
    },
    Close {
        id: u32,
    },
}

impl Frame {
    /// Appends the frame to `output`.
    pub(super) fn encode(&self, output: &mut BytesMut) {
        let (kind, id, body): (u8, u32, &[u8]) = match self {
            Self::Ping => (PING, 0, &[]),
            Self::Call { id, body, .. } => (CALL, *id, body),
            Self::Answer { id, result } => match result {
                Ok(body) => (ANSWER, *id, body),
                Err(NetError::Refused(text)) => (REFUSED, *id, text.as_bytes()),
                Err(NetError::Timeout) => (TIMED_OUT, *id, &[]),
                // The callee has received the call, even if it could not make a call of its own.
                Err(NetError::Unreachable(text) | NetError::Lost(text)) => {
                    (FAILED, *id, text.as_bytes())
                }
            },
            Self::Open { id, .. } => (OPEN, *id, &[]),
            Self::Data { id, body } => (DATA, *id, body),
            Self::Close { id } => (CLOSE, *id, &[]),
        };
        let (method, limit) = match self {
            Self::Call { method, limit, .. } => (*method, *limit),
            Self::Open { method, .. } => (*method, Duration::ZERO),
            _ => (0, Duration::ZERO),
        };

        output.reserve(HEADER_BYTES + body.len());
        output.put_u32_le(u32::try_from(body.len()).unwrap_or(u32::MAX));
        output.put_u8(kind);
        output.put_u32_le(id);
        output.put_u32_le(method);
        output.put_u32_le(u32::try_from(limit.as_micros().div_ceil(1000)).unwrap_or(u32::MAX));
        output.put_slice(body);
    }

    /// The bytes that `input` lacks for its first frame, or at least for the header of that frame.
    pub(super) fn missing_bytes(mut input: &[u8]) -> io::Result<usize> {
        let received = input.len();
        let body_bytes = input.try_get_u32_le().unwrap_or(0) as usize;
        if body_bytes > FRAME_BYTES_MAX {
            return Err(invalid("a frame is too large"));
        }
        Ok((HEADER_BYTES + body_bytes).saturating_sub(received))
    }

    /// Removes the first frame from `input`. Returns `None` if that frame is incomplete.
    pub(super) fn decode(input: &mut BytesMut) -> io::Result<Option<Self>> {
        if Self::missing_bytes(input)? > 0 {
            return Ok(None);
        }
        let body_bytes = input.get_u32_le() as usize;
        let kind = input.get_u8();
        let id = input.get_u32_le();
        let method = input.get_u32_le();
        let limit = Duration::from_millis(input.get_u32_le().into());
        let body = input.split_to(body_bytes).freeze();

        let text = |body: &Bytes| String::from_utf8_lossy(body).into_owned();
        let answer = |result| Self::Answer { id, result };
        Ok(Some(match kind {
            PING => Self::Ping,
            CALL => Self::Call {
                id,
                method,
                limit,
                body,
            },
            ANSWER => answer(Ok(body)),
            REFUSED => answer(Err(NetError::Refused(text(&body)))),
            FAILED => answer(Err(NetError::Lost(text(&body)))),
            TIMED_OUT => answer(Err(NetError::Timeout)),
            OPEN => Self::Open { id, method },
            DATA => Self::Data { id, body },
            CLOSE => Self::Close { id },
            _ => return Err(invalid("a frame has an unknown kind")),
        }))
    }
}

/// The error for a peer that does not follow the protocol. It ends the link.
pub(super) fn invalid(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
