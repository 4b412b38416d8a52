//! Calls gRPC methods with encoded messages.

use std::{future::ready, time::Duration};

use bytes::Bytes;
use catena_middleware::{Deadline, Error, RequestContext, Transport, reasons};
use futures_util::{
    Stream, TryFutureExt, TryStreamExt,
    stream::{BoxStream, once},
};
use http::uri::PathAndQuery;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Status, Streaming, client::Grpc};

use super::codec::EncodedCodec;

/// The largest message that a service may send, in bytes. It is the default of most gRPC libraries.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// The end of tonic's error for a message above [`MESSAGE_BYTES_MAX`]. tonic reports it with the code
/// `OUT_OF_RANGE`, which services also use for invalid requests, so the text identifies the error.
const TOO_LARGE: &str = "the limit is: 4194304 bytes";

/// The time limit of a call with one response, if the request to the gateway has none.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The messages of a service.
pub(super) type Messages = BoxStream<'static, Result<Bytes, Status>>;

/// Calls a method with one message, and returns its only response.
pub(super) async fn call(
    transport: Transport,
    path: PathAndQuery,
    message: Bytes,
) -> Result<Bytes, Status> {
    let mut client = client(transport).await?;
    let request_bytes = message.len();
    let mut request = Request::new(message);
    if Deadline::current().is_none() {
        request.set_timeout(CALL_TIMEOUT);
    }
    match client.unary(request, path, EncodedCodec).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(map_too_large(status, request_bytes)),
    }
}

/// Calls a method with one message, and returns its stream of responses. The call begins when the
/// stream is polled.
pub(super) fn server_stream(transport: Transport, path: PathAndQuery, message: Bytes) -> Messages {
    let request_bytes = message.len();
    let messages = stream(transport, path, once(ready(message)));
    Box::pin(messages.map_err(move |status| map_too_large(status, request_bytes)))
}

/// Converts the error for a response that is too large to status 502. Other errors are unchanged.
///
/// A service refuses a request that is too large with the same error text. So if `request_bytes`
/// exceeds the limit, the client has caused the error, and `status` is returned unchanged.
fn map_too_large(status: Status, request_bytes: usize) -> Status {
    if !status.message().ends_with(TOO_LARGE) || request_bytes > MESSAGE_BYTES_MAX {
        return status;
    }
    let error = Error::of(&reasons::BAD_UPSTREAM_RESPONSE);
    error.with_source(status).into()
}

/// Calls a method with a stream of messages. The call begins when the returned stream is polled,
/// since some services accept a stream only after they have received a message.
pub(super) fn stream(
    transport: Transport,
    path: PathAndQuery,
    messages: impl Stream<Item = Bytes> + Send + 'static,
) -> Messages {
    Box::pin(open(transport, path, messages).try_flatten_stream())
}

/// Like [`stream`], but the call begins at once. It belongs to the current request even if the
/// stream is polled by another task.
pub(super) fn begin_stream(
    transport: Transport,
    path: PathAndQuery,
    messages: impl Stream<Item = Bytes> + Send + 'static,
) -> Messages {
    let deadline = Deadline::current();
    let call = open(transport, path, messages);
    let call = async move {
        match deadline {
            Some(deadline) => deadline.enforce(call).await?,
            None => call.await,
        }
    };
    let task = AbortOnDropHandle::new(match RequestContext::current() {
        Some(context) => tokio::spawn(context.scope(call)),
        None => tokio::spawn(call),
    });
    let opened = async move {
        let opened = task.await;
        opened.unwrap_or_else(|panic| Err(Error::internal(panic).into()))
    };
    Box::pin(opened.try_flatten_stream())
}

async fn open(
    transport: Transport,
    path: PathAndQuery,
    messages: impl Stream<Item = Bytes> + Send + 'static,
) -> Result<Streaming<Bytes>, Status> {
    let mut client = client(transport).await?;
    let request = Request::new(messages);
    let response = client.streaming(request, path, EncodedCodec).await?;
    Ok(response.into_inner())
}

/// A client that is ready for one call.
async fn client(transport: Transport) -> Result<Grpc<Transport>, Status> {
    let mut client = Grpc::new(transport).max_decoding_message_size(MESSAGE_BYTES_MAX);
    client.ready().await?;
    Ok(client)
}
