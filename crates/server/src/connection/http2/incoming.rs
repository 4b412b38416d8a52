//! The body of an HTTP/2 request.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use catena_json_gateway::ByteStream;
use h2::{Reason, RecvStream};
use hyper::body::{Body, Frame};
use tonic::Status;

/// The body of a request.
pub(crate) enum Incoming {
    /// From a client's connection.
    Remote(StreamData),
    /// From the JSON gateway.
    Local(ByteStream),
}

/// The data that a client sends on one stream. Flow control capacity is released as soon as data is
/// read.
pub(crate) struct StreamData {
    stream: RecvStream,
    /// Only trailers may follow.
    has_data_ended: bool,
}

impl Incoming {
    pub(super) fn new(stream: RecvStream) -> Self {
        Self::Remote(StreamData {
            stream,
            has_data_ended: false,
        })
    }
}

impl Body for Incoming {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.get_mut() {
            Self::Remote(data) => Pin::new(data)
                .poll_frame(cx)
                .map_err(|error| Status::from_error(Box::new(error))),
            Self::Local(messages) => messages.as_mut().poll_next(cx).map_ok(Frame::data),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Remote(data) if data.is_end_stream())
    }
}

impl Body for StreamData {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let this = &mut *self;
        if !this.has_data_ended {
            match ready!(this.stream.poll_data(cx)) {
                Some(Ok(data)) => {
                    this.stream.flow_control().release_capacity(data.len())?;
                    return Poll::Ready(Some(Ok(Frame::data(data))));
                }
                // The client has cancelled the call, which is not an error. The data it has sent is
                // valid.
                Some(Err(error))
                    if matches!(error.reason(), Some(Reason::NO_ERROR | Reason::CANCEL)) =>
                {
                    return Poll::Ready(None);
                }
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => this.has_data_ended = true,
            }
        }

        let trailers = ready!(this.stream.poll_trailers(cx));
        Poll::Ready(trailers.map(|some| some.map(Frame::trailers)).transpose())
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }
}
