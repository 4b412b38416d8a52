//! Service `etcdserverpb.KV`.

use std::sync::Arc;

use bytes::Bytes;
use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_store::{
    Identity, Operation, RangeStream, ReadMeter, Request as StoreRequest,
    Response as StoreResponse, check,
};
use futures_util::stream;
use tonic::{Code, Status};

use super::grpc::{
    interceptor::{MeteredRequest, WritePermit},
    request,
    response::ResponseBody,
    slow_request::CallKeys,
};
use crate::{auth::Caller, error::to_status, read, server::Server, write::unexpected_response};

/// Handlers of the service.
#[derive(Clone)]
pub(crate) struct KvService(pub(crate) Arc<Server>);

impl KvService {
    /// Handles a call of this service, and notes its `keys`.
    pub(super) async fn call(
        &self,
        caller: &Caller,
        method: &str,
        body: MeteredRequest,
        write_permit: Option<WritePermit<'_>>,
        keys: &mut CallKeys,
    ) -> Result<ResponseBody, Status> {
        match method {
            "Range" => {
                let request: pb::RangeRequest = request::read_message(body).await?;
                *keys = CallKeys::new(&request.key, &request.range_end);
                read::read_body(&self.0, caller, &request).await
            }
            "RangeStream" => Box::pin(self.range_stream(caller, body)).await,
            "Put" => {
                let request: pb::PutRequest = request::read_message(body).await?;
                *keys = CallKeys::new(&request.key, &Bytes::new());
                ResponseBody::message(self.put(caller, request).await?)
            }
            "DeleteRange" => {
                let request: pb::DeleteRangeRequest = request::read_message(body).await?;
                *keys = CallKeys::new(&request.key, &request.range_end);
                ResponseBody::message(self.delete_range(caller, request).await?)
            }
            "Txn" => {
                let request = request::read_message(body)
                    .await
                    .map_err(map_recursion_limit)?;
                *keys = CallKeys::of_txn(&request);
                if check::is_read_only(&request) {
                    // Reads that wait for their turn must not keep writes waiting.
                    drop(write_permit);
                    return read::read_body(&self.0, caller, &request).await;
                }
                // The write has been applied, so its response is sent whatever its size.
                ResponseBody::message(self.write_txn(caller, request).await?)
            }
            "Compact" => ResponseBody::message(
                self.compact(caller, request::read_message(body).await?)
                    .await?,
            ),
            method => Err(Status::unimplemented(format!("unknown method {method}"))),
        }
    }

    pub(crate) async fn range(
        &self,
        caller: &Caller,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, Status> {
        read::read_message(&self.0, caller, request).await
    }

    async fn range_stream(
        &self,
        caller: &Caller,
        body: MeteredRequest,
    ) -> Result<ResponseBody, Status> {
        let Self(server) = self;
        let request = request::read_message(body).await?;
        check::range_stream(&request).map_err(to_status)?;
        if !request.serializable {
            server.ensure_linearizable().await?;
        }

        let identity = server.authorize(caller, Operation::Range(&request)).await?;
        let chunk_bytes = server.config.max_request_bytes;
        let chunks = server.reader.range_stream(&request, chunk_bytes);
        let chunks = chunks.map_err(|error| server.read_error_status(error))?;

        let read = Arc::new(StreamedRead {
            server: server.clone(),
            caller: caller.clone(),
            identity: identity.for_open_stream(),
            request,
        });
        let next_chunk = move |chunks| next_chunk(read.clone(), chunks);
        let chunks = stream::try_unfold(chunks, next_chunk);
        Ok(ResponseBody::messages(chunks))
    }

    pub(crate) async fn put(
        &self,
        caller: &Caller,
        request: pb::PutRequest,
    ) -> Result<pb::PutResponse, Status> {
        match self.0.write(caller, StoreRequest::Put(request)).await? {
            (StoreResponse::Put(mut response), header) => {
                response.header = Some(header);
                Ok(response)
            }
            _ => Err(unexpected_response()),
        }
    }

    pub(crate) async fn delete_range(
        &self,
        caller: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Status> {
        match self
            .0
            .write(caller, StoreRequest::DeleteRange(request))
            .await?
        {
            (StoreResponse::DeleteRange(mut response), header) => {
                response.header = Some(header);
                Ok(response)
            }
            _ => Err(unexpected_response()),
        }
    }

    pub(crate) async fn txn(
        &self,
        caller: &Caller,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Status> {
        if check::is_read_only(&request) {
            read::read_message(&self.0, caller, request).await
        } else {
            self.write_txn(caller, request).await
        }
    }

    async fn write_txn(
        &self,
        caller: &Caller,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Status> {
        match self.0.write(caller, StoreRequest::Txn(request)).await? {
            (StoreResponse::Txn(mut response), header) => {
                response.header = Some(header);
                Ok(response)
            }
            _ => Err(unexpected_response()),
        }
    }

    pub(crate) async fn compact(
        &self,
        caller: &Caller,
        request: pb::CompactionRequest,
    ) -> Result<pb::CompactionResponse, Status> {
        let compacted = self.0.write(caller, StoreRequest::Compact(request)).await;
        // As in etcd, the error of a repeated request waits too. So a client whose first request has
        // timed out learns when the space is free.
        let is_compacted = match &compacted {
            Ok(_) => true,
            Err(status) => status.message() == errors::COMPACTED.text,
        };
        if request.physical && is_compacted {
            self.0.reader.compaction_done(request.revision).await;
        }

        match compacted? {
            (StoreResponse::Compact(mut response), header) => {
                response.header = Some(header);
                Ok(response)
            }
            _ => Err(unexpected_response()),
        }
    }
}

/// prost refuses to decode a transaction that is nested too deeply. Replaces its error with the one
/// that [`check`] returns for too much nesting.
fn map_recursion_limit(status: Status) -> Status {
    let is_too_deep =
        status.code() == Code::Internal && status.message().contains("recursion limit reached");
    match is_too_deep {
        true => errors::TOO_MANY_OPS.into(),
        false => status,
    }
}

/// A streamed range, whose permission is checked for each chunk.
struct StreamedRead {
    server: Arc<Server>,
    caller: Caller,
    identity: Identity,
    request: pb::RangeRequest,
}

/// Reads the next chunk on a blocking thread. Called when the client has read the previous one.
async fn next_chunk(
    streamed: Arc<StreamedRead>,
    mut chunks: RangeStream,
) -> Result<Option<(pb::RangeStreamResponse, RangeStream)>, Status> {
    let StreamedRead {
        server,
        caller,
        identity,
        request,
    } = &*streamed;

    let attempt = move |meter: &ReadMeter| {
        let chunk = chunks.next_within(meter);
        (!meter.is_exceeded()).then(|| (chunk, chunks.clone()))
    };
    let places = &server.client_of(caller).places;
    let (chunk, chunks) = server.reads.run(places, Box::new(attempt)).await?;
    let Some(chunk) = chunk else {
        return Ok(None);
    };

    server.confirm_read(caller, identity, Operation::Range(request))?;
    let mut range = chunk.map_err(|error| server.read_error_status(error))?;
    if let Some(pinned) = range.header {
        range.header = Some(server.header(pinned.revision));
    }

    let response = pb::RangeStreamResponse {
        range_response: Some(range),
    };
    Ok(Some((response, chunks)))
}
