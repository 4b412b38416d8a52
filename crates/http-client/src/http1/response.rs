//! Parses responses.

use std::{mem::MaybeUninit, time::Duration};

use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Version, header};
use httparse::{ParserConfig, Status};
use hyper::{body::Frame, ext::ReasonPhrase};

use crate::HEAD_BYTES_MAX;

/// The most headers or trailers of a response. The parser needs room for them on the stack.
const FIELDS_MAX: usize = 256;

/// The longest line with the size of a chunk and its extensions.
const CHUNK_LINE_BYTES_MAX: usize = 4 << 10;

/// Room for the headers that a gateway adds, so that the map need not grow.
const ADDED_HEADERS: usize = 4;

const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

/// Why a response is not valid HTTP.
pub(super) type Invalid = String;

/// The head of a response, and what it says about the connection.
pub(super) struct Head {
    pub(super) response: Response<()>,
    pub(super) decoder: Decoder,
    /// Whether the connection can take another request.
    pub(super) is_persistent: bool,
    /// The idle time after which the server closes the connection, if it has announced one.
    pub(super) keep_alive: Option<Duration>,
}

/// Takes the head of a response from `input`. `None` if more input is needed. Interim responses, such as
/// `100 Continue`, are skipped. `is_head` is whether the method of the request is HEAD.
pub(super) fn parse_head(input: &mut BytesMut, is_head: bool) -> Result<Option<Head>, Invalid> {
    loop {
        let mut fields = [const { MaybeUninit::uninit() }; FIELDS_MAX];
        let mut parsed = httparse::Response::new(&mut []);
        let status = ParserConfig::default()
            .ignore_invalid_headers_in_responses(true)
            .parse_response_with_uninit_headers(&mut parsed, input, &mut fields);
        let Status::Complete(length) = status.map_err(|error| error.to_string())? else {
            return incomplete(input, HEAD_BYTES_MAX, "the head");
        };
        check_omitted_fields(&input[..length], parsed.headers.len())?;

        let head = match parsed.code {
            Some(100 | 102..200) => None,
            _ => Some(head(&parsed, &input[..length], is_head)?),
        };
        input.advance(length);
        if head.is_some() {
            return Ok(head);
        }
    }
}

/// A header that HTTP does not allow, such as `X-Time(ms)`, is omitted, and the response is still used.
/// That is not safe if the line can belong to another header, or can state the length of the body.
fn check_omitted_fields(head: &[u8], parsed_fields: usize) -> Result<(), Invalid> {
    let line_breaks = head.iter().filter(|byte| **byte == b'\n').count();
    // The status line and the empty line are no fields.
    if line_breaks == parsed_fields + 2 {
        return Ok(());
    }

    for line in head.trim_ascii().split(|byte| *byte == b'\n').skip(1) {
        let mut parts = line.trim_ascii_end().splitn(2, |byte| *byte == b':');
        let name = parts.next().unwrap_or_default();
        if !name.iter().all(|byte| *byte > b' ') {
            return Err("a header name has white space or a control character".to_owned());
        }

        let is_framing = name.eq_ignore_ascii_case(b"content-length")
            || name.eq_ignore_ascii_case(b"transfer-encoding");
        if is_framing
            && parts
                .next()
                .is_none_or(|value| HeaderValue::from_bytes(value).is_err())
        {
            return Err("invalid Content-Length or Transfer-Encoding".to_owned());
        }
    }
    Ok(())
}

fn incomplete<T>(input: &[u8], bytes_max: usize, what: &str) -> Result<Option<T>, Invalid> {
    match input.len() > bytes_max {
        true => Err(format!("{what} has more than {bytes_max} bytes")),
        false => Ok(None),
    }
}

/// The headers that concern the body and the connection.
#[derive(Default)]
struct Framing {
    length: Option<u64>,
    /// How often the length is stated.
    lengths: usize,
    is_chunked: bool,
    says_close: bool,
    says_keep_alive: bool,
    keep_alive: Option<Duration>,
}

impl Framing {
    fn add(&mut self, name: &HeaderName, value: &[u8]) -> Result<(), Invalid> {
        let mut items = value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        match *name {
            header::CONTENT_LENGTH => {
                for item in items {
                    let length = number(item).filter(|new| self.length.is_none_or(|it| it == *new));
                    self.length = Some(length.ok_or("invalid Content-Length")?);
                    self.lengths += 1;
                }
            }
            header::TRANSFER_ENCODING => {
                // The header is not passed on, so the caller could not undo another coding.
                if self.is_chunked || !value.eq_ignore_ascii_case(b"chunked") {
                    return Err("the Transfer-Encoding is not chunked alone".to_owned());
                }
                self.is_chunked = true;
            }
            header::CONNECTION => {
                for item in items {
                    self.says_close |= item.eq_ignore_ascii_case(b"close");
                    self.says_keep_alive |= item.eq_ignore_ascii_case(b"keep-alive");
                }
            }
            _ if name == KEEP_ALIVE => self.keep_alive = items.find_map(timeout_parameter),
            _ => {}
        }
        Ok(())
    }
}

/// The time in `timeout=SECONDS`.
fn timeout_parameter(parameter: &[u8]) -> Option<Duration> {
    let (name, seconds) = str::from_utf8(parameter).ok()?.split_once('=')?;
    let seconds = number(seconds.trim().trim_matches('"').as_bytes())?;
    let is_timeout = name.trim().eq_ignore_ascii_case("timeout");
    is_timeout.then(|| Duration::from_secs(seconds))
}

/// Parses decimal digits, without a sign.
fn number(digits: &[u8]) -> Option<u64> {
    let number = digits.iter().try_fold(0_u64, |number, digit| {
        let digit = char::from(*digit).to_digit(10)?;
        number.checked_mul(10)?.checked_add(digit.into())
    });
    number.filter(|_| !digits.is_empty())
}

/// `text` is what was parsed. The length of the body follows RFC 9112, section 6.3.
fn head(parsed: &httparse::Response<'_, '_>, text: &[u8], is_head: bool) -> Result<Head, Invalid> {
    let status = StatusCode::from_u16(parsed.code.unwrap_or_default());
    let status = status.map_err(|error| error.to_string())?;
    let is_http10 = parsed.version == Some(0);
    let mut headers = HeaderMap::with_capacity(parsed.headers.len() + ADDED_HEADERS);
    let mut framing = Framing::default();
    let copy = Bytes::copy_from_slice(text);
    for parsed in &*parsed.headers {
        let (name, value) = field(parsed, text, &copy)?;
        framing.add(&name, parsed.value)?;
        headers.append(name, value);
    }

    let decoder = match (framing.is_chunked, framing.length) {
        _ if status == StatusCode::SWITCHING_PROTOCOLS => {
            return Err("the server changes to a protocol that was not requested".to_owned());
        }
        _ if is_head || matches!(status.as_u16(), 204 | 304) => Decoder::Done,
        (true, _) if is_http10 => return Err("HTTP/1.0 has no Transfer-Encoding".to_owned()),
        (true, _) => Decoder::ChunkSize,
        (false, None) => Decoder::UntilClose,
        (false, Some(0)) => Decoder::Done,
        (false, Some(length)) => Decoder::Length(length),
    };

    // The server may be confused about where its next response begins.
    let is_no_content = status == StatusCode::NO_CONTENT;
    let is_ambiguous = match (framing.is_chunked, framing.length) {
        (true, Some(_)) => true,
        (true, None) | (false, Some(1..)) => is_no_content,
        (false, None | Some(0)) => false,
    };
    if is_ambiguous {
        headers.remove(header::CONTENT_LENGTH);
    } else if let (Some(length), 2..) = (framing.length, framing.lengths) {
        headers.insert(header::CONTENT_LENGTH, length.into());
    }

    let mut response = Response::new(());
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    if is_http10 {
        *response.version_mut() = Version::HTTP_10;
    }

    if let Some(reason) = parsed.reason
        && status.canonical_reason() != Some(reason)
        && let Ok(reason) = ReasonPhrase::try_from(reason.as_bytes())
    {
        response.extensions_mut().insert(reason);
    }

    Ok(Head {
        response,
        is_persistent: (!is_http10 || framing.says_keep_alive)
            && !(framing.says_close || is_ambiguous || decoder == Decoder::UntilClose),
        decoder,
        keep_alive: framing.keep_alive,
    })
}

/// Converts a field that was parsed from `text`. All values share one `copy` of the text.
fn field(
    parsed: &httparse::Header<'_>,
    text: &[u8],
    copy: &Bytes,
) -> Result<(HeaderName, HeaderValue), Invalid> {
    let name = HeaderName::from_bytes(parsed.name.as_bytes()).map_err(|it| it.to_string())?;
    let value = match parsed.value.first().and_then(|it| text.element_offset(it)) {
        Some(start) => copy.slice(start..start + parsed.value.len()),
        None => Bytes::new(),
    };
    let value = HeaderValue::from_maybe_shared(value).map_err(|it| it.to_string())?;
    Ok((name, value))
}

/// What comes next in the body of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decoder {
    /// This many bytes, and then the end.
    Length(u64),
    /// All bytes until the connection ends.
    UntilClose,
    ChunkSize,
    /// This many bytes of a chunk.
    Chunk(u64),
    /// The line break after a chunk.
    ChunkEnd,
    Trailers,
    Done,
}

impl Decoder {
    /// Takes the next frame from `input`. `None` if more input is needed, or the body has ended.
    pub(super) fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Frame<Bytes>>, Invalid> {
        while !input.is_empty() {
            match *self {
                Self::Done => break,
                Self::UntilClose => return Ok(Some(Frame::data(input.split().freeze()))),
                Self::Length(left) => return Ok(self.data(input, left, Self::Length, Self::Done)),
                Self::Chunk(left) => {
                    return Ok(self.data(input, left, Self::Chunk, Self::ChunkEnd));
                }
                Self::ChunkSize => {
                    // httparse would read an empty line as the size 0.
                    let parsed = httparse::parse_chunk_size(input).ok();
                    let parsed = parsed.filter(|_| input[0].is_ascii_hexdigit());
                    let Status::Complete((line, size)) = parsed.ok_or("invalid chunk size")? else {
                        return incomplete(input, CHUNK_LINE_BYTES_MAX, "the size of a chunk");
                    };
                    input.advance(line);
                    *self = match size {
                        0 => Self::Trailers,
                        size => Self::Chunk(size),
                    };
                }
                Self::ChunkEnd => match input[..] {
                    [b'\r'] => break,
                    [b'\r', b'\n', ..] => {
                        input.advance(2);
                        *self = Self::ChunkSize;
                    }
                    _ => return Err("a chunk is longer than its size".to_owned()),
                },
                Self::Trailers => return self.trailers(input),
            }
        }
        Ok(None)
    }

    /// Takes up to `left` bytes. The next state is `more` if bytes are left, and otherwise `end`.
    fn data(
        &mut self,
        input: &mut BytesMut,
        left: u64,
        more: fn(u64) -> Self,
        end: Self,
    ) -> Option<Frame<Bytes>> {
        let length = usize::try_from(left).map_or(input.len(), |left| left.min(input.len()));
        *self = match left - length as u64 {
            0 => end,
            left => more(left),
        };
        Some(Frame::data(input.split_to(length).freeze()))
    }

    fn trailers(&mut self, input: &mut BytesMut) -> Result<Option<Frame<Bytes>>, Invalid> {
        let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
        let parsed = httparse::parse_headers(input, &mut fields);
        let Status::Complete((length, fields)) = parsed.map_err(|error| error.to_string())? else {
            return incomplete(input, HEAD_BYTES_MAX, "the list of trailers");
        };
        let copy = Bytes::copy_from_slice(&input[..length]);
        let fields = fields.iter().map(|parsed| field(parsed, input, &copy));
        let trailers: HeaderMap = fields.collect::<Result<_, _>>()?;
        input.advance(length);
        *self = Self::Done;
        Ok((!trailers.is_empty()).then(|| Frame::trailers(trailers)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Parses a response that arrives in pieces of `step` bytes. Returns status, content, trailers, and
    /// whether the connection can be used again.
    fn parse(text: &[u8], step: usize) -> Result<(u16, String, bool), Invalid> {
        let (mut input, mut head, mut content) = (BytesMut::new(), None, String::new());
        for piece in text.chunks(step) {
            input.extend_from_slice(piece);
            if head.is_none() {
                head = parse_head(&mut input, false)?;
            }
            let Some(head) = &mut head else { continue };
            while let Some(frame) = head.decoder.decode(&mut input)? {
                match frame.into_data() {
                    Ok(data) => content += &String::from_utf8_lossy(&data),
                    Err(frame) => content += &format!("{:?}", frame.trailers_ref().unwrap()),
                }
            }
        }

        let head = head.ok_or("no head")?;
        let is_reusable = head.is_persistent && head.decoder == Decoder::Done && input.is_empty();
        Ok((head.response.status().as_u16(), content, is_reusable))
    }

    const VALID: [(&str, u16, &str, bool); 14] = [
        (
            "1.1 200 OK|x-time(ms): 7|x: \x01|content-length: 2||ab",
            200,
            "ab",
            true,
        ),
        ("1.1 200 OK|content-length: 2||ab", 200, "ab", true),
        ("1.1 200 OK|Content-Length: 2, 2||ab", 200, "ab", true),
        ("1.1 200 OK|content-length: 1||ab", 200, "a", false),
        (
            "1.1 200 OK|connection: a, Close|content-length: 0||",
            200,
            "",
            false,
        ),
        ("1.1 200 OK||ab", 200, "ab", false),
        ("1.0 200 OK|content-length: 0||", 200, "", false),
        (
            "1.0 200 OK|connection: keep-alive|content-length: 0||",
            200,
            "",
            true,
        ),
        ("1.1 204 OK|content-length: 2||", 204, "", false),
        ("1.1 304 Same|content-length: 2||", 304, "", true),
        (
            "1.1 100 Continue||HTTP/1.1 103 Hints|a: b||HTTP/1.1 204||",
            204,
            "",
            true,
        ),
        (
            "1.1 200 OK|transfer-encoding: chunked||1;x=y|a|A|0123456789|0||",
            200,
            "a0123456789",
            true,
        ),
        (
            "1.1 200 OK|transfer-encoding: chunked||1|a|0|s: 1||",
            200,
            r#"a{"s": "1"}"#,
            true,
        ),
        (
            "1.1 200 OK|content-length: 9|transfer-encoding: chunked||1|a|0||",
            200,
            "a",
            false,
        ),
    ];

    fn wire(text: &str) -> Vec<u8> {
        format!("HTTP/{}", text.replace('|', "\r\n")).into_bytes()
    }

    #[test]
    fn responses_are_read_in_pieces_of_any_size() {
        for (text, status, content, is_reusable) in VALID {
            for step in 1..100 {
                let expected = (status, content.to_owned(), is_reusable);
                assert_eq!(parse(&wire(text), step), Ok(expected), "{text}");
            }
        }
    }

    #[test]
    fn responses_with_unclear_framing_are_invalid() {
        let long = format!("1.1 200 OK|a: {}", "b".repeat(HEAD_BYTES_MAX));
        for (text, cause) in [
            (
                "1.1 200 OK|content-length: 1|content-length: 2||",
                "Content-Length",
            ),
            ("1.1 200 OK|content-length: +1||a", "Content-Length"),
            ("1.1 200 OK|content-length:||", "Content-Length"),
            (
                "1.1 200 OK|content-length: 18446744073709551616||",
                "Content-Length",
            ),
            ("1.0 200 OK|transfer-encoding: chunked||0||", "HTTP/1.0"),
            ("1.1 200 OK|transfer-encoding: chunked||||", "chunk size"),
            ("1.1 200 OK|transfer-encoding: chunked||1|ab|0||", "longer"),
            ("1.1 200 OK|transfer-encoding: gzip, chunked||", "alone"),
            ("1.1 101 Switching|upgrade: h2c||", "not requested"),
            ("1.1 200 OK|a: b| folded||", "header name"),
            ("1.1 200 OK|transfer-encoding : chunked||", "header name"),
            ("1.1 200 OK|content-length: 1\x01||a", "Content-Length"),
            (&long, "more than"),
        ] {
            let error = parse(&wire(text), 1 << 20).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn only_one_true_length_is_passed_on() {
        for (text, expected) in [
            (
                "1.1 200 OK|content-length: 5, 5|content-length: 5||",
                &["5"][..],
            ),
            ("1.1 204 OK|content-length: 5||", &[]),
            (
                "1.1 200 OK|content-length: 5|transfer-encoding: chunked||",
                &[],
            ),
        ] {
            let head = parse_head(&mut wire(text)[..].into(), false).unwrap();
            let (head, ()) = head.unwrap().response.into_parts();
            let lengths = head.headers.get_all(header::CONTENT_LENGTH);
            assert_eq!(lengths.iter().collect::<Vec<_>>(), expected, "{text}");
        }
    }

    #[test]
    fn announced_idle_time_is_read() {
        for (value, seconds) in [
            ("timeout=5, max=100", Some(5)),
            ("max=100, Timeout = \"2\"", Some(2)),
            ("timeout=-1", None),
            ("max=100", None),
        ] {
            let text = wire(&format!("1.1 204 OK|keep-alive: {value}||"));
            let head = parse_head(&mut text[..].into(), false).unwrap().unwrap();
            assert_eq!(head.keep_alive, seconds.map(Duration::from_secs));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: prop::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn damaged_response_is_read_alike_in_all_pieces(
            index in 0..VALID.len(),
            position: prop::sample::Index,
            byte in 0..128_u8,
        ) {
            let mut text = wire(VALID[index].0);
            let position = position.index(text.len());
            text[position] = byte;
            prop_assert_eq!(parse(&text, 1).ok(), parse(&text, text.len()).ok());
        }
    }
}
