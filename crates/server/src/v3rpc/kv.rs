//! Service `etcdserverpb.KV`.

use std::sync::Arc;

use bytes::Bytes;
use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_store::{
    Identity, Operation, Request as StoreRequest, Response as StoreResponse, check,
};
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
                let identity = self.admit_range(caller, &request).await?;
                read::read_body(&self.0, caller, &identity, &request).await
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
                let max_ops = self.0.config.max_txn_ops;
                let check =
                    |encoded: &[u8]| check::encoded_txn(encoded, max_ops).map_err(to_status);
                let request = request::read_checked_message(body, check)
                    .await
                    .map_err(map_recursion_limit)?;
                *keys = CallKeys::of_txn(&request);
                if check::is_read_only(&request) {
                    // Reads that wait for their turn must not keep writes waiting.
                    drop(write_permit);
                    let identity = self.admit_read_txn(caller, &request).await?;
                    return read::read_body(&self.0, caller, &identity, &request).await;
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
        let identity = self.admit_range(caller, &request).await?;
        read::read_message(&self.0, caller, &identity, request).await
    }

    /// The steps before a range is read, in etcd's order.
    async fn admit_range(
        &self,
        caller: &Caller,
        request: &pb::RangeRequest,
    ) -> Result<Identity, Status> {
        let Self(server) = self;
        if !request.serializable && server.is_learner() {
            return Err(errors::NOT_SUPPORTED_FOR_LEARNER.into());
        }

        check::range(request).map_err(to_status)?;
        if !request.serializable {
            server.ensure_linearizable().await?;
        }
        server.authorize(caller, Operation::Range(request)).await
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
        read::stream_range(server, caller, identity, request)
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
            let identity = self.admit_read_txn(caller, &request).await?;
            read::read_message(&self.0, caller, &identity, request).await
        } else {
            self.write_txn(caller, request).await
        }
    }

    async fn admit_read_txn(
        &self,
        caller: &Caller,
        request: &pb::TxnRequest,
    ) -> Result<Identity, Status> {
        let Self(server) = self;
        check::txn(request, server.config.max_txn_ops).map_err(to_status)?;
        if !check::is_serializable(request) {
            server.ensure_linearizable().await?;
        }
        server.authorize(caller, Operation::Txn(request)).await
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
