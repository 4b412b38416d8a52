//! The head and the body of a request.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use catena_util::task::spawn;
use h2::{Reason, SendStream};
use http::{
    HeaderName, Request, Uri, header,
    uri::{Authority, PathAndQuery, Scheme},
};
use hyper::body::Body;
use tokio_util::task::AbortOnDropHandle;

use crate::RequestBody;

/// An extension of a gRPC request: dropping the response cancels the call. Without it, the rest of the
/// request is still sent.
#[derive(Clone, Copy, Debug)]
pub struct EndsWithResponse;

/// The task that sends the rest of a body.
pub(super) type UploadTask = AbortOnDropHandle<Result<(), h2::Error>>;

/// Converts the head of a request to HTTP/2. Its `Host` takes precedence over `authority`.
pub(super) fn prepare(request: &mut Request<()>, scheme: &Scheme, authority: &Authority) {
    let headers = request.headers_mut();
    let host = headers.remove(header::HOST);
    let host = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());

    let mut forbidden = Vec::<HeaderName>::new();
    for (name, value) in &mut *headers {
        match name.as_str() {
            // These values differ in each request. Unless they are sensitive, HPACK adds them to its
            // table, where they displace the values that are repeated.
            "grpc-timeout" | "traceparent" | "sw8" | "b3" | "x-b3-traceid" | "x-b3-spanid" => {
                value.set_sensitive(true)
            }
            "te" if value == "trailers" => {}
            // RFC 9113, section 8.2.2.
            "connection" | "keep-alive" | "proxy-connection" | "te" | "transfer-encoding"
            | "upgrade" => forbidden.push(name.clone()),
            _ => {}
        }
    }

    for name in forbidden {
        headers.remove(name);
    }

    let mut parts = std::mem::take(request.uri_mut()).into_parts();
    parts.scheme = Some(scheme.clone());
    parts.authority = Some(host.unwrap_or_else(|| authority.clone()));

    let path = &mut parts.path_and_query;
    path.get_or_insert(PathAndQuery::from_static("/"));
    *request.uri_mut() = Uri::from_parts(parts).expect("the URI has all three parts");
}

/// Sends a body. Returns the task that sends the rest, unless the whole body has arrived. The response
/// reports all errors.
pub(super) fn send_body(body: RequestBody, stream: SendStream<Bytes>) -> Option<UploadTask> {
    let mut upload = Upload {
        body,
        stream,
        next: None,
        has_sent: false,
    };
    let sent = upload.poll(&mut Context::from_waker(Waker::noop()));
    let spawn = || spawn(poll_fn(move |cx| upload.poll(cx)));
    sent.is_pending().then(spawn).map(AbortOnDropHandle::new)
}

/// The body of a request that is being sent.
struct Upload {
    body: RequestBody,
    stream: SendStream<Bytes>,
    /// A part that waits for the window of flow control. The window is requested only for a part that has
    /// arrived, because a quiet stream would keep it from the others.
    next: Option<Bytes>,
    has_sent: bool,
}

impl Upload {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        loop {
            // h2 buffers any amount of data, so each part after the first waits until there is room.
            while self.next.is_some() && self.has_sent && self.stream.capacity() == 0 {
                ready!(self.stream.poll_capacity(cx)).ok_or(Reason::STREAM_CLOSED)??;
            }

            if let Some(data) = self.next.take() {
                let is_last = self.body.is_end_stream();
                self.stream.send_data(data, is_last)?;
                self.has_sent = true;
                if is_last {
                    return Poll::Ready(Ok(()));
                }
            }

            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
                return self.stream.poll_reset(cx).map_ok(drop);
            };

            match frame.map(|frame| frame.map(|frame| frame.into_data())) {
                Some(Ok(Ok(data))) if data.is_empty() => {}
                Some(Ok(Ok(data))) => {
                    if self.has_sent {
                        self.stream.reserve_capacity(1);
                    }
                    self.next = Some(data);
                }
                Some(Ok(Err(frame))) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    return Poll::Ready(self.stream.send_trailers(trailers));
                }
                Some(Err(_failed)) => {
                    self.stream.send_reset(Reason::CANCEL);
                    return Poll::Ready(Ok(()));
                }
                None => return Poll::Ready(self.stream.send_data(Bytes::new(), true)),
            }
        }
    }
}
