//! Streamed ranges. Each chunk is a read of its own, with its turn, its memory and its permission.

use std::sync::Arc;

use catena_api::etcd::etcdserverpb as pb;
use catena_store::{Identity, Operation, RangeStream, ReadMeter};
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tonic::Status;

use super::respond::{Read, ReadResult, read_body};
use crate::{auth::Caller, server::Server, v3rpc::grpc::response::ResponseBody};

#[derive(Clone)]
struct NextChunk {
    request: pb::RangeRequest,
    /// Every attempt starts here.
    position: RangeStream,
    /// The position after the last attempt; `None` after the last chunk.
    next: Arc<Mutex<Option<RangeStream>>>,
}

impl Read for NextChunk {
    type Response = pb::RangeStreamResponse;

    fn operation(&self) -> Operation<'_> {
        Operation::Range(&self.request)
    }

    fn read_within(&self, _: &Server, meter: &ReadMeter) -> Option<ReadResult<Self::Response>> {
        let mut position = self.position.clone();
        let range = match position.next_within(meter)? {
            Ok(range) => range,
            Err(error) => return Some(Err(error)),
        };

        // Only the last chunk has a header.
        *self.next.lock() = range.header.is_none().then_some(position);
        let revision = range.header.unwrap_or_default().revision;
        let range_response = Some(range);
        Some(Ok((pb::RangeStreamResponse { range_response }, revision)))
    }

    fn complete(server: &Server, response: &mut Self::Response, revision: i64) {
        if let Some(range) = &mut response.range_response
            && range.header.is_some()
        {
            range.header = Some(server.header(revision));
        }
    }
}

struct OpenStream {
    server: Arc<Server>,
    caller: Caller,
    identity: Identity,
    request: pb::RangeRequest,
    position: Option<RangeStream>,
}

impl OpenStream {
    /// Called when the client has read the previous chunk.
    async fn next_chunk(mut self) -> Result<Option<(ResponseBody, Self)>, Status> {
        let Some(position) = self.position.take() else {
            return Ok(None);
        };
        let chunk = NextChunk {
            request: self.request.clone(),
            position,
            next: Arc::default(),
        };

        let body = read_body(&self.server, &self.caller, &self.identity, &chunk).await?;
        self.position = chunk.next.lock().take();
        Ok(Some((body, self)))
    }
}

/// Starts a streamed range that was permitted.
pub(crate) fn stream_range(
    server: &Arc<Server>,
    caller: &Caller,
    identity: Identity,
    request: pb::RangeRequest,
) -> Result<ResponseBody, Status> {
    let position = server
        .reader
        .range_stream(&request, server.config.max_request_bytes);
    let open = OpenStream {
        server: server.clone(),
        caller: caller.clone(),
        identity: identity.for_open_stream(),
        position: Some(position.map_err(|error| server.read_error_status(error))?),
        request,
    };

    let chunks = stream::try_unfold(open, OpenStream::next_chunk);
    let bytes = chunks.map_ok(BodyExt::into_data_stream).try_flatten();
    Ok(ResponseBody::Messages(bytes.boxed()))
}
