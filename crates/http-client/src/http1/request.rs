//! Writes requests.

use std::{
    io::Write,
    pin::Pin,
    task::{Context, Poll, ready},
};

use http::{HeaderMap, HeaderName, HeaderValue, header};
use hyper::body::Body;

use crate::{Attempt, RequestBody};

/// The body of a request that is being written.
pub(super) struct Upload {
    body: RequestBody,
    /// The bytes that are left; `None` if the body is sent in chunks.
    left: Option<u64>,
    /// The header `Trailer`, which names the trailers that may be sent.
    announced: Vec<HeaderValue>,
}

/// Appends the head of a request to `output`. `host` is for a request without that header. Returns the
/// body, unless it is empty.
///
/// The headers that frame the body are written here, so that they always match the bytes that follow.
pub(super) fn write_head(
    Attempt {
        head,
        body,
        timeout,
        trace,
        ..
    }: Attempt<'_>,
    host: &HeaderValue,
    output: &mut Vec<u8>,
) -> Option<Upload> {
    let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
    output.extend_from_slice(head.method.as_str().as_bytes());
    output.push(b' ');
    if target.starts_with('?') {
        output.push(b'/');
    }

    output.extend_from_slice(target.as_bytes());
    output.extend_from_slice(b" HTTP/1.1\r\n");
    let host = head.headers.get(header::HOST).unwrap_or(host);
    write_field(&header::HOST, host, output);

    let replacements = || timeout.iter().chain(&trace);
    let (mut declared, mut is_chunked) = (None, false);
    for (name, value) in &head.headers {
        match *name {
            header::HOST => {}
            header::CONTENT_LENGTH => declared = Some(value),
            header::TRANSFER_ENCODING => is_chunked = true,
            _ if replacements().any(|(own, _)| own == name) => {}
            _ => write_field(name, value, output),
        }
    }

    for (name, value) in replacements() {
        write_field(name, value, output);
    }

    if body.is_end_stream() {
        // Some servers refuse a POST without a length.
        if declared.is_some() || is_chunked {
            output.extend_from_slice(b"content-length: 0\r\n");
        }
        output.extend_from_slice(b"\r\n");
        return None;
    }

    let declared = || declared?.to_str().ok()?.parse().ok();
    let length = body.size_hint().exact().or_else(declared);
    let length = length.filter(|_| !is_chunked);
    match length {
        Some(length) => write_text(format_args!("content-length: {length}\r\n\r\n"), output),
        None => output.extend_from_slice(b"transfer-encoding: chunked\r\n\r\n"),
    }

    let announced = head.headers.get_all(header::TRAILER);
    Some(Upload {
        body,
        left: length,
        announced: announced.iter().cloned().collect(),
    })
}

impl Upload {
    /// Appends the next part of the body to `output`. Returns whether the body is complete.
    pub(super) fn poll_write(
        &mut self,
        output: &mut Vec<u8>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<bool, String>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx)).transpose();
        let frame = frame.map_err(|error| format!("the body of the request failed: {error}"))?;
        let trailers = match frame.map(|frame| frame.into_data()) {
            Some(Ok(data)) => {
                self.write_data(&data, output)?;
                if !self.body.is_end_stream() {
                    return Poll::Ready(Ok(false));
                }
                None
            }
            Some(Err(frame)) => frame.into_trailers().ok(),
            None => None,
        };
        Poll::Ready(self.write_end(trailers, output).map(|()| true))
    }

    fn write_data(&mut self, data: &[u8], output: &mut Vec<u8>) -> Result<(), &'static str> {
        match &mut self.left {
            Some(left) => {
                let rest = left.checked_sub(data.len() as u64);
                *left = rest.ok_or("the body of the request is longer than its Content-Length")?;
                output.extend_from_slice(data);
            }
            // An empty chunk would end the body.
            None if data.is_empty() => {}
            None => {
                write_text(format_args!("{:x}\r\n", data.len()), output);
                output.extend_from_slice(data);
                output.extend_from_slice(b"\r\n");
            }
        }
        Ok(())
    }

    fn write_end(&self, trailers: Option<HeaderMap>, output: &mut Vec<u8>) -> Result<(), String> {
        match self.left {
            Some(0) => {}
            Some(_) => {
                return Err("the body of the request is shorter than its Content-Length".into());
            }
            None => {
                output.extend_from_slice(b"0\r\n");
                for (name, value) in trailers.iter().flatten() {
                    if self.is_allowed_trailer(name) {
                        write_field(name, value, output);
                    }
                }
                output.extend_from_slice(b"\r\n");
            }
        }
        Ok(())
    }

    /// Some servers add trailers to the headers, so those for framing, routing and authentication are
    /// never sent (RFC 9110, section 6.5.1).
    fn is_allowed_trailer(&self, name: &HeaderName) -> bool {
        let is_forbidden = matches!(
            *name,
            header::AUTHORIZATION
                | header::CONTENT_ENCODING
                | header::CONTENT_LENGTH
                | header::CONTENT_TYPE
                | header::COOKIE
                | header::HOST
                | header::TRANSFER_ENCODING
        );
        let lists = self.announced.iter().map(HeaderValue::as_bytes);
        let mut announced = lists.flat_map(|list| list.split(|byte| *byte == b','));
        !is_forbidden && announced.any(|it| it.trim_ascii().eq_ignore_ascii_case(name.as_ref()))
    }
}

fn write_field(name: &HeaderName, value: &HeaderValue, output: &mut Vec<u8>) {
    output.extend_from_slice(name.as_ref());
    output.extend_from_slice(b": ");
    output.extend_from_slice(value.as_bytes());
    output.extend_from_slice(b"\r\n");
}

fn write_text(text: std::fmt::Arguments<'_>, output: &mut Vec<u8>) {
    output
        .write_fmt(text)
        .expect("writing to a Vec cannot fail");
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, task::Waker};

    use bytes::Bytes;
    use futures_util::stream;
    use http::Request;
    use http_body_util::StreamBody;
    use hyper::body::Frame;

    use super::*;

    /// What follows `host` in a request whose body has these parts, of unknown length, and trailers.
    fn written(headers: &[(&str, &str)], parts: &[&'static str]) -> Result<String, String> {
        let request = headers
            .iter()
            .fold(Request::post("/a?b"), |request, header| {
                request.header(header.0, header.1)
            });
        let (head, ()) = request.body(()).unwrap().into_parts();
        let trailers = ["sum", "other", "host"].map(HeaderName::from_static);
        let trailers = trailers.map(|name| (name, HeaderValue::from(1)));

        let frames = parts.iter().map(|part| Frame::data(Bytes::from(*part)));
        let frames = frames.chain([Frame::trailers(HeaderMap::from_iter(trailers))]);
        let frames: Vec<_> = frames.map(Ok::<_, Infallible>).collect();
        let body = tonic::body::Body::new(StreamBody::new(stream::iter(frames)));
        let attempt = Attempt {
            may_be_stream: false,
            trace: Vec::new(),
            head: &head,
            body: RequestBody::single_use(body),
            timeout: None,
        };

        let mut output = Vec::new();
        let mut upload = write_head(attempt, &HeaderValue::from_static("h"), &mut output).unwrap();
        let cx = &mut Context::from_waker(Waker::noop());
        while upload.poll_write(&mut output, cx)? == Poll::Ready(false) {}

        let text = String::from_utf8(output).unwrap();
        Ok(text.replace("POST /a?b HTTP/1.1\r\nhost: h\r\n", ""))
    }

    #[test]
    fn framing_matches_the_body() {
        let chunked = "transfer-encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
        let (length, chunks) = (("content-length", "3"), ("transfer-encoding", "chunked"));
        for (headers, expected) in [
            (&[][..], chunked),
            (&[length], "content-length: 3\r\n\r\nabc"),
            (&[length, chunks], chunked),
            (&[("content-length", "three")], chunked),
        ] {
            assert_eq!(written(headers, &["ab", "", "c"]).unwrap(), expected);
        }

        assert!(written(&[length], &["ab"]).unwrap_err().contains("shorter"));
        assert!(
            written(&[length], &["abcd"])
                .unwrap_err()
                .contains("longer")
        );
    }

    #[test]
    fn only_announced_and_harmless_trailers_are_sent() {
        let text = written(&[("trailer", "Sum, Host")], &["a"]).unwrap();
        assert!(text.ends_with("\r\n0\r\nsum: 1\r\n\r\n"), "{text}");
    }
}
