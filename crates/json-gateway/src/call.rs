//! One gRPC call, whose response is read as JSON.

use std::{future::ready, sync::Arc};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use http::{HeaderMap, Method, Request, Response, Version, request::Parts};
use http_body_util::BodyStream;
use prost_reflect::MethodDescriptor;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};
use tonic::{Code, Status, body::Body};

use crate::{
    ByteStream, ClientInfo, Gateway, error,
    json_writer::{JsonWriter, Progress},
    metadata,
    request::RequestReader,
};

/// How the client is connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Http,
    /// The request does not end before the response.
    WebSocket,
}

/// A part of the response.
pub(crate) struct Piece {
    pub(crate) json: String,
    /// Whether it is the last piece of a message.
    pub(crate) ends_message: bool,
}

/// The content of one HTTP chunk. It holds its permits until the connection has written it.
struct Chunk {
    json: String,
    _permits: Vec<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        self.json.as_bytes()
    }
}

/// An open call. Dropping it cancels the call.
pub(crate) struct Call {
    response: ByteStream,
    writer: JsonWriter,
    deadline: Option<Instant>,
    is_stream: bool,
}

impl Call {
    /// Reads the request, unless it is a stream. The service is called by the first [`Call::next`].
    pub(crate) async fn prepare(
        gateway: &Arc<Gateway>,
        rpc: &MethodDescriptor,
        Parts {
            headers,
            extensions,
            ..
        }: &Parts,
        body: ByteStream,
        transport: Transport,
    ) -> Result<Self, Status> {
        let deadline = metadata::timeout(headers)?.map(|timeout| Instant::now() + timeout);
        let reservation = gateway.backend.reserve_for_request();
        let reader = RequestReader::new(body, rpc.input(), gateway.json_bytes_max, reservation);
        let messages = match rpc.is_client_streaming() {
            true => reader.into_stream(),
            false => reader.into_single(transport == Transport::Http).await?,
        };

        // The request is new, so the client's certificate gives it no rights.
        let mut request = Request::builder()
            .method(Method::POST)
            .version(Version::HTTP_2)
            .uri(format!(
                "/{}/{}",
                rpc.parent_service().full_name(),
                rpc.name()
            ))
            .body(messages)
            .expect("names of services and methods are valid in a path");

        *request.headers_mut() = metadata::of_request(headers);
        if let Some(client) = extensions.get::<Arc<ClientInfo>>() {
            request.extensions_mut().insert(client.clone());
        }

        let gateway = gateway.clone();
        let response = async move {
            let permit = gateway.call_permits.clone().acquire_owned().await;
            let response = gateway.backend.call(request).await;
            response_bytes(response).inspect(move |_| {
                let _held = &permit;
            })
        };

        Ok(Self {
            response: response.flatten_stream().boxed(),
            writer: JsonWriter::new(rpc.output()),
            deadline,
            is_stream: rpc.is_server_streaming(),
        })
    }

    /// Whether the response is a stream of messages.
    pub(crate) fn is_stream(&self) -> bool {
        self.is_stream
    }

    /// Whether some, but not all pieces of a message have been returned.
    pub(crate) fn is_within_message(&self) -> bool {
        self.writer.is_within_message()
    }

    /// The next piece; `None` when the call has succeeded. This is not cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Piece>, Status> {
        if self.is_within_message() {
            // Other clients share this thread, and a range can have hundreds of pieces.
            tokio::task::yield_now().await;
        }

        let mut json = String::new();
        if self.is_stream && !self.is_within_message() {
            json.push_str("{\"result\":");
        }

        loop {
            let progress = self.writer.write(&mut json)?;
            if progress != Progress::NeedsInput {
                let ends_message = progress == Progress::MessageEnd;
                if ends_message && self.is_stream {
                    json.push_str("}\n");
                }
                return Ok(Some(Piece { json, ends_message }));
            }

            match self.next_input().await? {
                Some(chunk) => self.writer.push(chunk),
                None if self.is_within_message() => {
                    return Err(Status::internal("the response is incomplete"));
                }
                None => return Ok(None),
            }
        }
    }

    /// The next message of a stream as one chunk, because clients such as etcd3gw parse each chunk.
    /// Each piece but the first needs a permit. Without one, the message continues in the next chunk.
    pub(crate) async fn next_chunk(
        &mut self,
        piece_permits: &Arc<Semaphore>,
    ) -> Result<Option<Bytes>, Status> {
        let Some(Piece { mut json, .. }) = self.next().await? else {
            return Ok(None);
        };

        let mut permits = Vec::new();
        while self.is_stream
            && self.is_within_message()
            && let Ok(permit) = piece_permits.clone().try_acquire_owned()
            && let Some(piece) = self.next().await?
        {
            permits.push(permit);
            json.push_str(&piece.json);
        }

        if permits.is_empty() {
            return Ok(Some(json.into()));
        }

        json.shrink_to_fit();
        Ok(Some(Bytes::from_owner(Chunk {
            json,
            _permits: permits,
        })))
    }

    async fn next_input(&mut self) -> Result<Option<Bytes>, Status> {
        let chunk = match self.deadline {
            // `timeout_at` alone never expires if the response is always ready.
            Some(deadline) if deadline <= Instant::now() => return Err(error::deadline_exceeded()),
            Some(deadline) => timeout_at(deadline, self.response.next()).await,
            None => Ok(self.response.next().await),
        };
        chunk.map_err(|_| error::deadline_exceeded())?.transpose()
    }
}

/// The data of a gRPC response. A status other than OK, in headers or trailers, becomes an error.
fn response_bytes(response: Response<Body>) -> ByteStream {
    if let Some(status) = failure(response.headers()) {
        return stream::once(ready(Err(status))).boxed();
    }
    let chunks = BodyStream::new(response.into_body()).map(|frame| match frame?.into_data() {
        Ok(data) => Ok(data),
        Err(frame) => match frame.trailers_ref().and_then(failure) {
            Some(status) => Err(status),
            None => Ok(Bytes::new()),
        },
    });
    chunks.boxed()
}

fn failure(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok)
}
