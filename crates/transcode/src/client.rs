//! [`Call`]: calls a gRPC method with encoded messages.
//!
//! tonic's client is not used, because it allocates large buffers for each call, and merges the
//! headers of a response with its trailers. On the wire, each message follows a prefix of five bytes:
//! a flag for compression, and its length.

use std::convert::Infallible;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use catena_middleware::{
    Deadline, Error, RequestContext, Transport,
    deadline::GRPC_TIMEOUT,
    error::table,
    protocol::{Repeatable, grpc_status},
    reasons,
};
use catena_registry::channel::EndsWithResponse;
use catena_util::task::spawn;
use futures_util::{
    Stream, StreamExt, TryFutureExt,
    future::BoxFuture,
    stream::{BoxStream, try_unfold},
};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, Version, header};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, body::Body};
use tower::ServiceExt;

use crate::response::application_error;

/// The largest message that a service may send, in bytes. It is the default of most gRPC libraries.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

const PREFIX_BYTES: usize = 5;

/// The time limit of a call with one response, if the request to the gateway has none.
const CALL_TIMEOUT: &str = "30S";

/// The messages of a service.
pub(super) type Messages = BoxStream<'static, Result<Bytes, Status>>;

/// A call of a gRPC method. It begins when its first response is awaited.
pub(super) struct Call {
    /// `None` when the headers of the response have arrived.
    response: Option<BoxFuture<'static, Result<Response<Body>, Error>>>,
    /// Empty until they have arrived.
    pub(super) headers: HeaderMap,
    /// `None` until the call has succeeded. The trailers of a failed call are in its status.
    pub(super) trailers: Option<HeaderMap>,
    body: Body,
    /// The received bytes that were not yet returned as messages.
    buffer: BytesMut,
}

impl Call {
    /// Calls a method that receives and returns one message.
    pub(super) fn unary(
        transport: &Transport,
        path: &Uri,
        mut metadata: HeaderMap,
        message: &[u8],
        repeatable: Option<Repeatable>,
    ) -> Self {
        if Deadline::current().is_none() {
            metadata.insert(GRPC_TIMEOUT, HeaderValue::from_static(CALL_TIMEOUT));
        }
        Self::with_message(transport, path, metadata, message, repeatable)
    }

    /// Calls a method that receives one message.
    pub(super) fn with_message(
        transport: &Transport,
        path: &Uri,
        metadata: HeaderMap,
        message: &[u8],
        repeatable: Option<Repeatable>,
    ) -> Self {
        let mut request = Request::new(Body::new(Full::new(with_prefix(message))));
        if let Some(marker) = repeatable {
            request.extensions_mut().insert(marker);
        }
        Self::new(transport, path, metadata, request)
    }

    /// Calls a method that receives a stream of messages. Dropping the call cancels it.
    pub(super) fn with_stream(
        transport: &Transport,
        path: &Uri,
        metadata: HeaderMap,
        messages: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Self {
        let frames =
            messages.map(|message| Ok::<_, Infallible>(Frame::data(with_prefix(&message))));
        let mut request = Request::new(Body::new(StreamBody::new(frames)));
        request.extensions_mut().insert(EndsWithResponse);
        Self::new(transport, path, metadata, request)
    }

    fn new(
        transport: &Transport,
        path: &Uri,
        mut metadata: HeaderMap,
        mut request: Request<Body>,
    ) -> Self {
        metadata.insert(header::TE, HeaderValue::from_static("trailers"));
        metadata.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/grpc"),
        );
        *request.method_mut() = Method::POST;
        *request.version_mut() = Version::HTTP_2;
        *request.uri_mut() = path.clone();
        *request.headers_mut() = metadata;

        Self {
            response: Some(Box::pin(transport.clone().oneshot(request))),
            headers: HeaderMap::new(),
            trailers: None,
            body: Body::empty(),
            buffer: BytesMut::new(),
        }
    }

    /// The next message of the service; `None` if the call has succeeded. No message is lost if the
    /// future is dropped.
    pub(super) async fn message(&mut self) -> Result<Option<Bytes>, Status> {
        self.receive_headers().await?;
        while self.trailers.is_none() {
            if let Some(message) = self.buffered_message()? {
                return Ok(Some(message));
            }
            let frame = self.body.frame().await;
            let frame = frame.ok_or_else(|| invalid("the response has no status"))??;
            match frame.into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => self.finish(frame.into_trailers().unwrap_or_default())?,
            }
        }
        Ok(None)
    }

    /// The message of a method that returns exactly one.
    pub(super) async fn only_message(&mut self) -> Result<Bytes, Status> {
        let message = self.message().await?;
        let message = message.ok_or_else(|| invalid("the response has no message"))?;
        match self.message().await? {
            None => Ok(message),
            Some(_) => Err(invalid("the response has several messages")),
        }
    }

    /// The remaining messages.
    pub(super) fn into_messages(self) -> Messages {
        Box::pin(try_unfold(self, |mut call| async move {
            Ok(call.message().await?.map(|message| (message, call)))
        }))
    }

    /// Like [`into_messages`](Self::into_messages), but the call begins at once. It belongs to the
    /// current request even if the stream is polled by another task.
    pub(super) fn begin(mut self) -> Messages {
        let deadline = Deadline::current();
        let call = async move {
            match deadline {
                Some(deadline) => deadline.enforce(self.receive_headers()).await??,
                None => self.receive_headers().await?,
            }
            Ok::<_, Status>(self.into_messages())
        };

        let task = AbortOnDropHandle::new(match RequestContext::current() {
            Some(context) => spawn(context.scope(call)),
            None => spawn(call),
        });
        let begun = async move {
            let begun = task.await;
            begun.unwrap_or_else(|panic| Err(Error::internal(panic).into()))
        };
        Box::pin(begun.try_flatten_stream())
    }

    async fn receive_headers(&mut self) -> Result<(), Status> {
        let Some(response) = &mut self.response else {
            return Ok(());
        };
        let response = response.await;
        self.response = None;

        let (head, body) = response?.into_parts();
        // A response without messages can consist of its trailers only.
        if head.headers.contains_key(Status::GRPC_STATUS) {
            return self.finish(head.headers);
        }
        if head.status != StatusCode::OK {
            return Err(from_http_status(head.status));
        }
        (self.headers, self.body) = (head.headers, body);
        Ok(())
    }

    fn buffered_message(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(&[flag, length @ ..]) = self.buffer.first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };

        let length = u32::from_be_bytes(length) as usize;
        if flag != 0 {
            return Err(invalid(
                "a message is compressed, or the response is not gRPC",
            ));
        }
        if length > MESSAGE_BYTES_MAX {
            return Err(invalid(&format!(
                "a message has {length} bytes; the limit is {MESSAGE_BYTES_MAX}"
            )));
        }
        if self.buffer.len() < PREFIX_BYTES + length {
            return Ok(None);
        }

        self.buffer.advance(PREFIX_BYTES);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    fn finish(&mut self, trailers: HeaderMap) -> Result<(), Status> {
        if trailers
            .get(Status::GRPC_STATUS)
            .is_some_and(|code| code == "0")
        {
            self.trailers = Some(trailers);
            return match self.buffer.is_empty() {
                true => Ok(()),
                false => Err(invalid("the last message is incomplete")),
            };
        }
        let status =
            grpc_status(&trailers).map(|status| application_error::with_code(status, &trailers));
        Err(status.unwrap_or_else(|| invalid("the response has no status")))
    }
}

fn with_prefix(message: &[u8]) -> Bytes {
    let mut frame = Vec::with_capacity(PREFIX_BYTES + message.len());
    frame.push(0);
    // A service refuses a message of 4 GiB, whatever its exact length is.
    frame.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    frame.extend_from_slice(message);
    frame.into()
}

fn invalid(cause: &str) -> Status {
    Error::of(&reasons::BAD_UPSTREAM_RESPONSE)
        .with_source(cause)
        .into()
}

/// The status of a response that has none, such as that of a proxy.
fn from_http_status(status: StatusCode) -> Status {
    Status::new(
        table::grpc_from_proxy(status.as_u16()),
        format!("the response has the HTTP status {status} and no gRPC status"),
    )
}
