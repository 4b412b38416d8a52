//! [`Attempt`]: what a transport sends, and what it returns.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use catena_util::error_chain;
use http::{HeaderName, HeaderValue, Request, request::Parts};
use hyper::body::{Body, Frame, Incoming, SizeHint};

use crate::{RequestBody, http1::Http1Body, http2::Http2Body};

/// The request of one attempt.
pub struct Attempt<'a> {
    /// Only the path and the query of its URI are used.
    pub head: &'a Parts,
    /// The body.
    pub body: RequestBody,
    /// The header with the remaining time. It replaces the header of that name in `head`.
    pub timeout: Option<(HeaderName, HeaderValue)>,
    /// Whether the call can stay open for long, and so may open further connections.
    pub may_be_stream: bool,
    /// The trace headers of this attempt, which also replace those in `head`.
    pub trace: Vec<(HeaderName, HeaderValue)>,
}

impl Attempt<'_> {
    /// A copy of the head, with the headers of this attempt.
    pub(crate) fn copy_head(&self) -> Request<()> {
        let mut request = Request::new(());
        *request.method_mut() = self.head.method.clone();
        *request.uri_mut() = self.head.uri.clone();
        *request.headers_mut() = self.head.headers.clone();
        for (name, value) in self.timeout.iter().chain(&self.trace) {
            request.headers_mut().insert(name, value.clone());
        }
        request
    }
}

/// The body of a response. Its error is the cause in words.
#[derive(Debug)]
pub enum ReceivedBody {
    /// A response over HTTP/1.1.
    Http1(Http1Body),
    /// A response over HTTP/2.
    Http2(Http2Body),
    /// The response to a request for another protocol.
    Hyper(Incoming),
}

impl ReceivedBody {
    /// Stops counting the stream as open.
    pub fn release_stream(&mut self) {
        if let Self::Http2(body) = self {
            body.release();
        }
    }
}

impl Body for ReceivedBody {
    type Data = Bytes;
    type Error = String;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, String>>> {
        match self.get_mut() {
            Self::Http1(body) => body.poll_frame(cx),
            Self::Http2(body) => body.poll_frame(cx).map_err(|it| error_chain(&it)),
            Self::Hyper(body) => Pin::new(body).poll_frame(cx).map_err(|it| error_chain(&it)),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Http1(body) => body.is_end_stream(),
            Self::Http2(body) => body.is_end_stream(),
            Self::Hyper(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Http1(body) => body.size_hint(),
            Self::Http2(body) => body.size_hint(),
            Self::Hyper(body) => body.size_hint(),
        }
    }
}

/// An attempt without a response.
#[derive(Debug)]
pub struct SendFailure {
    /// Whether the request may have been processed.
    pub kind: FailureKind,
    /// The cause in words.
    pub reason: String,
}

/// What is known about a request without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// No connection could be made.
    Unreachable,
    /// The instance has not processed the request.
    Refused,
    /// The instance may have processed the request.
    Lost,
    /// The response is not valid HTTP.
    InvalidResponse,
}
