//! Service `etcdserverpb.KV`.

use std::sync::Arc;

use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_store::{
    Identity, Operation, RangeStream, Request as StoreRequest, Response as StoreResponse, check,
};
use futures_util::stream;
use tonic::{Code, Status};

use super::grpc::{interceptor::MeteredRequest, request, response::ResponseBody};
use crate::{auth::Caller, error::to_status, server::Server, write::unexpected_response};

/// Handlers of the service.
#[derive(Clone)]
pub(crate) struct KvService(pub(crate) Arc<Server>);

impl KvService {
    /// Handles a call of this service.
    pub(super) async fn call(
        &self,
        caller: &Caller,
        method: &str,
        body: MeteredRequest,
    ) -> Result<ResponseBody, Status> {
        match method {
            "Range" => ResponseBody::read_response(
                &self.0,
                self.range(caller, request::read_message(body).await?)
                    .await?,
            ),
            "RangeStream" => Box::pin(self.range_stream(caller, body)).await,
            "Put" => {
                ResponseBody::message(self.put(caller, request::read_message(body).await?).await?)
            }
            "DeleteRange" => ResponseBody::message(
                self.delete_range(caller, request::read_message(body).await?)
                    .await?,
            ),
            "Txn" => {
                let request = request::read_message(body)
                    .await
                    .map_err(map_recursion_limit)?;
                let only_reads = check::is_read_only(&request);
                let response = self.txn(caller, request).await?;
                match only_reads {
                    true => ResponseBody::read_response(&self.0, response),
                    // The write has been applied, so its response is sent whatever its size.
                    false => ResponseBody::message(response),
                }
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
        let Self(server) = self;
        if !request.serializable && server.is_learner() {
            return Err(errors::NOT_SUPPORTED_FOR_LEARNER.into());
        }

        check::range(&request).map_err(to_status)?;
        if !request.serializable {
            server.ensure_linearizable().await?;
        }

        let identity = server.authorize(caller, Operation::Range(&request)).await?;

        // A range read visits all keys of the range to count them, whatever its limit, so it runs
        // on a blocking thread.
        let (read, request, _permit) = if request.range_end.is_empty() {
            (server.reader.range(&request), request, None)
        } else {
            let permit = server.range_permit().await?;
            let reader = server.reader.clone();
            let read = move || (reader.range(&request), request, Some(permit));
            server.run_blocking("range", read).await?
        };

        server.confirm_read(caller, &identity, Operation::Range(&request))?;
        let (mut response, revision) = read.map_err(|error| server.read_error_status(error))?;
        response.header = Some(server.header(revision));
        server.metrics.mvcc.ranges.inc();
        Ok(response)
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
            return self.0.read_txn(caller, request).await;
        }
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

impl Server {
    /// Executes a read-only transaction without the log.
    async fn read_txn(
        &self,
        caller: &Caller,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Status> {
        check::txn(&request, self.config.max_txn_ops).map_err(to_status)?;
        if !check::is_serializable(&request) {
            self.ensure_linearizable().await?;
        }
        let identity = self.authorize(caller, Operation::Txn(&request)).await?;
        let permit = self.range_permit().await?;
        let reader = self.reader.clone();
        let read = move || (reader.txn(&request), request, permit);
        let (read, request, _permit) = self.run_blocking("txn", read).await?;
        self.confirm_read(caller, &identity, Operation::Txn(&request))?;
        let (mut response, revision) = read.map_err(|error| self.read_error_status(error))?;
        response.header = Some(self.header(revision));
        self.metrics.mvcc.count_txn(&response);
        Ok(response)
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

    let permit = server.range_permit().await?;
    let read = move || {
        let chunk = chunks.next();
        (chunk, chunks, permit)
    };
    let (chunk, chunks, _permit) = server.run_blocking("range-stream", read).await?;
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
