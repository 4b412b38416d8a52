//! Parses the frame structure of an HTTP/2 connection while its bytes pass through.
//!
//! [`FloodGuard`](crate::connection::flood_guard) receives the bytes in arbitrary pieces, which
//! [`FrameParser`] splits at frame boundaries.

/// The connection preface that a client sends first.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Size of a frame header: length, type, flags and stream id.
pub(crate) const FRAME_HEADER_LEN: usize = 9;

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const PRIORITY: u8 = 2;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;

/// A frame header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FrameHeader(pub(crate) [u8; FRAME_HEADER_LEN]);

impl FrameHeader {
    /// Length of the frame's payload.
    pub(crate) fn length(self) -> usize {
        let [a, b, c, ..] = self.0;
        u32::from_be_bytes([0, a, b, c]) as usize
    }

    pub(crate) fn kind(self) -> u8 {
        self.0[3]
    }

    pub(crate) fn flags(self) -> u8 {
        self.0[4]
    }
}

/// A part of a frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FramePart<'a> {
    /// A complete frame header.
    Header(FrameHeader),
    /// Bytes of the current frame's payload. They can be changed.
    Payload(&'a mut [u8]),
}

/// The position in the connection.
#[derive(Debug, Default)]
pub(crate) struct FrameParser {
    /// Number of preface bytes received, or [`NOT_HTTP2`].
    preface_len: usize,
    header: FrameHeader,
    header_len: usize,
    /// Missing payload bytes of the current frame.
    payload_left: usize,
}

/// Value of [`FrameParser::preface_len`] for other protocols.
const NOT_HTTP2: usize = usize::MAX;

impl FrameParser {
    /// Whether no bytes have been received.
    pub(crate) fn is_empty(&self) -> bool {
        self.preface_len == 0
    }

    /// Whether enough bytes have been received to tell the protocol.
    pub(crate) fn is_protocol_known(&self) -> bool {
        self.preface_len >= PREFACE.len()
    }

    /// Whether the protocol is HTTP/2.
    pub(crate) fn is_http2(&self) -> bool {
        self.preface_len == PREFACE.len()
    }

    /// Removes the next part of a frame from the front of `data`. `None` if there is none: `data`
    /// is empty, ends within the preface or a frame header, or belongs to another protocol.
    pub(crate) fn next<'a>(&mut self, data: &mut &'a mut [u8]) -> Option<FramePart<'a>> {
        if !self.is_protocol_known() {
            self.parse_preface(data);
        }
        if data.is_empty() || !self.is_http2() {
            return None;
        }
        if self.payload_left > 0 {
            let payload = take(data, self.payload_left);
            self.payload_left -= payload.len();
            return Some(FramePart::Payload(payload));
        }

        let part = take(data, FRAME_HEADER_LEN - self.header_len);
        self.header.0[self.header_len..][..part.len()].copy_from_slice(part);
        self.header_len += part.len();
        (self.header_len == FRAME_HEADER_LEN).then(|| {
            self.header_len = 0;
            self.payload_left = self.header.length();
            FramePart::Header(self.header)
        })
    }

    fn parse_preface(&mut self, data: &mut &mut [u8]) {
        let expected = &PREFACE[self.preface_len..];
        let same = expected
            .iter()
            .zip(data.iter())
            .take_while(|(a, b)| a == b)
            .count();
        take(data, same);
        self.preface_len += same;
        if !data.is_empty() && !self.is_protocol_known() {
            self.preface_len = NOT_HTTP2;
        }
    }
}

fn take<'a>(data: &mut &'a mut [u8], count: usize) -> &'a mut [u8] {
    let count = count.min(data.len());
    let (taken, rest) = std::mem::take(data).split_at_mut(count);
    *data = rest;
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `stream` in pieces of `chunk_size` bytes. Returns the frames, and whether the
    /// protocol is HTTP/2.
    fn parse(stream: &[u8], chunk_size: usize) -> (Vec<(FrameHeader, Vec<u8>)>, bool) {
        let (mut parser, mut frames) = (FrameParser::default(), Vec::new());
        for mut piece in stream.to_vec().chunks_mut(chunk_size) {
            while let Some(part) = parser.next(&mut piece) {
                match part {
                    FramePart::Header(header) => frames.push((header, Vec::new())),
                    FramePart::Payload(bytes) => frames.last_mut().unwrap().1.extend(&*bytes),
                }
            }
        }
        (frames, parser.is_http2())
    }

    #[test]
    fn frames_are_parsed_however_the_bytes_are_split() {
        let frame = |kind: u8, payload: &[u8]| {
            let length = (payload.len() as u32).to_be_bytes();
            let header = FrameHeader([length[1], length[2], length[3], kind, 0, 0, 0, 0, 1]);
            (header, payload.to_vec())
        };
        let frames = [
            frame(SETTINGS, b""),
            frame(HEADERS, &[7; 300]),
            frame(DATA, b"x"),
        ];

        let mut stream = PREFACE.to_vec();
        for (header, payload) in &frames {
            stream.extend(header.0);
            stream.extend(payload);
        }
        for chunk_size in 1..=stream.len() {
            let parsed = parse(&stream, chunk_size);
            assert_eq!(parsed, (frames.to_vec(), true), "chunks of {chunk_size}");
        }
    }

    #[test]
    fn other_protocols_have_no_frames() {
        for stream in [&b"PRI * HTTP/1.1\r\nhost: a\r\n\r\n"[..], b"GET /", b"PRI"] {
            for chunk_size in 1..=stream.len() {
                assert_eq!(parse(stream, chunk_size), (Vec::new(), false));
            }
        }
    }
}
