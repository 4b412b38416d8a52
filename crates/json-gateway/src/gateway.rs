//! Answers HTTP requests.

use std::{future::ready, sync::Arc};

use axum::{
    body::Body,
    extract::Request,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use http::{HeaderValue, Method, header};
use tokio::sync::Semaphore;
use tonic::{Code, Status};

use crate::{
    Backend, Limits,
    call::{Call, Transport},
    error, routes, websocket,
};

const CONTENT_TYPE: &str = "application/json";

/// How many pieces of large messages all streams together can hold, to send each message as one chunk.
/// This is about 128 MiB, also if clients do not read.
const JOINED_PIECES_MAX: usize = 512;

/// The JSON gateway of a member.
pub struct Gateway {
    pub(crate) backend: Box<dyn Backend>,
    pub(crate) json_bytes_max: usize,
    pub(crate) call_permits: Arc<Semaphore>,
    pub(crate) piece_permits: Arc<Semaphore>,
}

impl Gateway {
    /// Creates a gateway to the services of `backend`.
    pub fn new(backend: Box<dyn Backend>, limits: Limits) -> Self {
        Self {
            backend,
            json_bytes_max: limits.json_bytes_max,
            call_permits: Arc::new(Semaphore::new(limits.calls_max.min(Semaphore::MAX_PERMITS))),
            piece_permits: Arc::new(Semaphore::new(JOINED_PIECES_MAX)),
        }
    }

    /// Answers a request for a path below `/v3/` or `/v3beta/`.
    pub fn handle(self: Arc<Self>, request: Request) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            let response = self.respond(request).await;
            response.unwrap_or_else(|status| error_response(&status))
        })
    }

    async fn respond(self: Arc<Self>, request: Request) -> Result<Response, Status> {
        let (head, body) = request.into_parts();
        let rpc = routes::find(head.uri.path()).ok_or_else(|| Status::not_found("Not Found"))?;
        if websocket::is_requested(&head.headers) {
            return websocket::upgrade(self, rpc, head).await;
        }
        if head.method != Method::POST {
            return Err(Status::unimplemented("Method Not Allowed"));
        }

        let body = body
            .into_data_stream()
            .map_err(|error| Status::invalid_argument(format!("cannot read the request: {error}")))
            .boxed();
        let mut call = Call::prepare(&self, rpc, &head, body, Transport::Http).await?;

        // The HTTP status depends on whether the call fails before its first message.
        let body = match call.next_chunk(&self.piece_permits).await {
            Err(status) if call.is_stream() => {
                return Ok(failure(&status, error::stream_line(&status)));
            }
            Err(status) => return Err(status),
            Ok(None) => Body::empty(),
            Ok(Some(chunk)) if !call.is_within_message() && !call.is_stream() => {
                // Reads the status, so that the call does not count as cancelled.
                call.next().await?;
                Body::from(chunk)
            }
            Ok(Some(chunk)) => {
                Body::from_stream(stream::once(ready(Ok(chunk))).chain(remaining(self, call)))
            }
        };

        let headers = [
            ("content-type", CONTENT_TYPE),
            ("grpc-metadata-content-type", "application/grpc"),
        ];
        Ok((headers, body).into_response())
    }
}

/// The rest of a response that has begun. An error in the middle of a message aborts the response,
/// so that the client cannot mistake a truncated message for a complete one.
fn remaining(gateway: Arc<Gateway>, call: Call) -> BoxStream<'static, Result<Bytes, Status>> {
    let chunks = stream::unfold(Some((gateway, call)), |state| async move {
        let (gateway, mut call) = state?;
        let next = call.next_chunk(&gateway.piece_permits).await;
        Some(match next.transpose()? {
            Ok(chunk) => (Ok(chunk), Some((gateway, call))),
            Err(status) if call.is_stream() && !call.is_within_message() => {
                (Ok(error::stream_line(&status).into()), None)
            }
            Err(status) => (Err(status), None),
        })
    });
    chunks.fuse().boxed()
}

fn error_response(status: &Status) -> Response {
    let mut response = failure(status, error::body(status));
    if status.code() == Code::Unauthenticated
        && let Ok(challenge) = HeaderValue::from_str(status.message())
    {
        let headers = response.headers_mut();
        headers.insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}

fn failure(status: &Status, body: String) -> Response {
    let headers = [(header::CONTENT_TYPE, CONTENT_TYPE)];
    (error::http_status(status.code()), headers, body).into_response()
}
