//! The path of a range, and of a transaction that only reads.

use std::sync::Arc;

use bytes::Bytes;
use catena_api::{errors, etcd::etcdserverpb as pb};
use catena_store::{Identity, Operation, ReadCost, ReadError, ReadMeter, Reader, check};
use prost::Message;
use tonic::Status;

use super::memory::{LIST_POOL_BYTES, ResponseReservation};
use crate::{
    auth::Caller,
    error::to_status,
    server::Server,
    v3rpc::grpc::{
        chunked_message::{ChunkedMessage, EncodeChunks},
        large_response::{LARGE_RESPONSE_BYTES_MIN, LargeResponse},
        response::{ResponseBody, encode_messages},
    },
};

/// A response without its header, and the revision that was current during the read.
type ReadResult<R> = Result<(R, i64), ReadError>;

/// A request that only reads keys.
pub(crate) trait KvRead: Clone + Send + Sync + 'static {
    type Response: EncodeChunks + Send + 'static;

    fn check(&self, server: &Server) -> Result<(), Status>;

    fn is_serializable(&self) -> bool;

    fn operation(&self) -> Operation<'_>;

    /// Reads if the request is certainly cheap enough for the client thread.
    fn read_at_once(&self, reader: &Reader) -> Option<ReadResult<Self::Response>>;

    fn read_within(&self, reader: &Reader, meter: &ReadMeter)
    -> Option<ReadResult<Self::Response>>;

    /// Adds the header to a response that will be sent, and counts it in the metrics.
    fn complete(server: &Server, response: &mut Self::Response, revision: i64);
}

impl KvRead for pb::RangeRequest {
    type Response = pb::RangeResponse;

    fn check(&self, server: &Server) -> Result<(), Status> {
        if !self.serializable && server.is_learner() {
            return Err(errors::NOT_SUPPORTED_FOR_LEARNER.into());
        }
        check::range(self).map_err(to_status)
    }

    fn is_serializable(&self) -> bool {
        self.serializable
    }

    fn operation(&self) -> Operation<'_> {
        Operation::Range(self)
    }

    fn read_at_once(&self, reader: &Reader) -> Option<ReadResult<Self::Response>> {
        self.range_end.is_empty().then(|| reader.range(self))
    }

    fn read_within(
        &self,
        reader: &Reader,
        meter: &ReadMeter,
    ) -> Option<ReadResult<Self::Response>> {
        reader.range_within(self, meter)
    }

    fn complete(server: &Server, response: &mut Self::Response, revision: i64) {
        response.header = Some(server.header(revision));
        server.metrics.mvcc.ranges.inc();
    }
}

impl KvRead for pb::TxnRequest {
    type Response = pb::TxnResponse;

    fn check(&self, server: &Server) -> Result<(), Status> {
        check::txn(self, server.config.max_txn_ops).map_err(to_status)
    }

    fn is_serializable(&self) -> bool {
        check::is_serializable(self)
    }

    fn operation(&self) -> Operation<'_> {
        Operation::Txn(self)
    }

    fn read_at_once(&self, _: &Reader) -> Option<ReadResult<Self::Response>> {
        None
    }

    fn read_within(
        &self,
        reader: &Reader,
        meter: &ReadMeter,
    ) -> Option<ReadResult<Self::Response>> {
        reader.txn_within(self, meter)
    }

    fn complete(server: &Server, response: &mut Self::Response, revision: i64) {
        response.header = Some(server.header(revision));
        server.metrics.mvcc.count_txn(response);
    }
}

/// A response that has been read for a connection.
enum Encoded {
    Small(Bytes),
    Large(ChunkedMessage, ResponseReservation),
    /// The response was dropped, because there is no memory for this many bytes.
    NeedsMemory(usize),
}

/// Reads for a caller in this process, which owns the memory of the response.
pub(crate) async fn read_message<R: KvRead>(
    server: &Server,
    caller: &Caller,
    request: R,
) -> Result<R::Response, Status> {
    let identity = admit(server, caller, &request).await?;

    let read = match request.read_at_once(&server.reader) {
        Some(read) => read,
        None => {
            let reader = server.reader.clone();
            let request = request.clone();
            let attempt = move |meter: &ReadMeter| request.read_within(&reader, meter);
            let client = server.client_of(caller);
            server.reads.run(&client.places, Box::new(attempt)).await?
        }
    };

    server.confirm_read(caller, &identity, request.operation())?;
    let (mut response, revision) = read.map_err(|error| server.read_error_status(error))?;
    R::complete(server, &mut response, revision);
    Ok(response)
}

/// Reads for a connection. If the response is large, this waits until there is memory for it.
pub(crate) async fn read_body<R: KvRead>(
    server: &Arc<Server>,
    caller: &Caller,
    request: &R,
) -> Result<ResponseBody, Status> {
    let identity = admit(server, caller, request).await?;

    let mut needed_bytes = None;
    loop {
        let at_once = match needed_bytes {
            None => request.read_at_once(&server.reader),
            Some(_) => None,
        };
        let encoded = match at_once {
            Some(read) => encode::<R>(server, read, None),
            // Boxed to keep the future of every call small.
            None => Box::pin(read_in_turn(server, caller, request.clone(), needed_bytes)).await,
        };

        server.confirm_read(caller, &identity, request.operation())?;
        match encoded? {
            Encoded::Small(message) => return Ok(ResponseBody::Message(message)),
            Encoded::Large(chunks, reservation) => {
                let client = server.client_of(caller).clone();
                let response = LargeResponse::new(server.clone(), client, chunks, reservation);
                return Ok(ResponseBody::Large(response));
            }
            // The margin lets a range that grows meanwhile fit at the next attempt.
            Encoded::NeedsMemory(bytes) => needed_bytes = Some(bytes.saturating_add(bytes / 8)),
        }
    }
}

/// The steps before a read, in etcd's order.
async fn admit(
    server: &Server,
    caller: &Caller,
    request: &impl KvRead,
) -> Result<Identity, Status> {
    request.check(server)?;
    if !request.is_serializable() {
        server.ensure_linearizable().await?;
    }
    server.authorize(caller, request.operation()).await
}

/// Waits for `needed_bytes` of memory if they are known. Then reads and encodes on a blocking thread.
async fn read_in_turn<R: KvRead>(
    server: &Arc<Server>,
    caller: &Caller,
    request: R,
    needed_bytes: Option<usize>,
) -> Result<Encoded, Status> {
    let places = &server.client_of(caller).places;
    let mut reservation = match needed_bytes {
        Some(bytes) => Some(server.response_memory.reserve(places, bytes).await),
        None => None,
    };
    let reserved_bytes = reservation.as_ref().map_or(0, ResponseReservation::bytes);
    let limit = ReadCost {
        kept_bytes: reserved_bytes.max(LIST_POOL_BYTES),
        ..ReadCost::UNLIMITED
    };

    let shared = server.clone();
    let attempt = move |meter: &ReadMeter| {
        let read = request.read_within(&shared.reader, meter)?;
        Some(encode::<R>(&shared, read, reservation.take()))
    };
    let encoded = server
        .reads
        .run_within(places, limit, Box::new(attempt))
        .await?;
    encoded.unwrap_or(Ok(Encoded::NeedsMemory(usize::MAX)))
}

fn encode<R: KvRead>(
    server: &Server,
    read: ReadResult<R::Response>,
    reservation: Option<ResponseReservation>,
) -> Result<Encoded, Status> {
    let (mut response, revision) = read.map_err(|error| server.read_error_status(error))?;
    let bytes = response.encoded_len();
    if bytes < LARGE_RESPONSE_BYTES_MIN {
        R::complete(server, &mut response, revision);
        return encode_messages(&[response]).map(Encoded::Small);
    }

    let reservation = reservation
        .filter(|reservation| reservation.bytes() >= bytes)
        .or_else(|| server.response_memory.try_reserve(bytes));
    let Some(reservation) = reservation else {
        return Ok(Encoded::NeedsMemory(bytes));
    };

    R::complete(server, &mut response, revision);
    Ok(Encoded::Large(
        ChunkedMessage::encode(response)?,
        reservation,
    ))
}
