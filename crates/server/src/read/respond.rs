//! Runs a [`Read`] that was permitted, and builds its response.

use std::sync::Arc;

use bytes::Bytes;
use catena_store::{Identity, Operation, ReadCost, ReadError, ReadMeter, Reader};
use prost::Message;
use tonic::Status;

use super::memory::{LIST_POOL_BYTES, ResponseReservation};
use crate::{
    auth::Caller,
    server::Server,
    v3rpc::grpc::{
        chunked_message::{ChunkedMessage, EncodeChunks},
        large_response::{LARGE_RESPONSE_BYTES_MIN, LargeResponse},
        response::{ResponseBody, encode_messages},
    },
};

/// A response without its header, and the revision for that header.
pub(super) type ReadResult<R> = Result<(R, i64), ReadError>;

/// A request that only reads, so it can be repeated. Its response can have any size.
pub(crate) trait Read: Clone + Send + Sync + 'static {
    type Response: EncodeChunks + Send + 'static;

    /// The permission that is checked again after the read.
    fn operation(&self) -> Operation<'_>;

    /// Reads on the client thread. Returns `None` if that takes too much work.
    fn read_at_once(&self, _: &Reader) -> Option<ReadResult<Self::Response>> {
        None
    }

    /// Returns `None` if the read exceeds the limit of the meter.
    fn read_within(&self, server: &Server, meter: &ReadMeter)
    -> Option<ReadResult<Self::Response>>;

    /// Adds the header to a response that will be sent, and counts it in the metrics.
    fn complete(server: &Server, response: &mut Self::Response, revision: i64);
}

/// A response that has been read for a connection.
enum Encoded {
    Small(Bytes),
    Large(ChunkedMessage, ResponseReservation),
    /// The response was dropped, because there is no memory for this many bytes.
    NeedsMemory(usize),
}

/// Reads for a caller in this process, which owns the memory of the response.
pub(crate) async fn read_message<R: Read>(
    server: &Arc<Server>,
    caller: &Caller,
    identity: &Identity,
    request: R,
) -> Result<R::Response, Status> {
    let read = match request.read_at_once(&server.reader) {
        Some(read) => read,
        None => {
            let shared = server.clone();
            let request = request.clone();
            let attempt = move |meter: &ReadMeter| request.read_within(&shared, meter);
            let client = server.client_of(caller);
            server.reads.run(&client.places, Box::new(attempt)).await?
        }
    };

    server.confirm_read(caller, identity, request.operation())?;
    let (mut response, revision) = read.map_err(|error| server.read_error_status(error))?;
    R::complete(server, &mut response, revision);
    Ok(response)
}

/// Reads for a connection. If the response is large, this waits until there is memory for it.
pub(crate) async fn read_body<R: Read>(
    server: &Arc<Server>,
    caller: &Caller,
    identity: &Identity,
    request: &R,
) -> Result<ResponseBody, Status> {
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

        server.confirm_read(caller, identity, request.operation())?;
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

/// Waits for `needed_bytes` of memory if they are known. Then reads and encodes on a blocking thread.
async fn read_in_turn<R: Read>(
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
        let read = request.read_within(&shared, meter)?;
        Some(encode::<R>(&shared, read, reservation.take()))
    };
    let encoded = server
        .reads
        .run_within(places, limit, Box::new(attempt))
        .await?;
    encoded.unwrap_or(Ok(Encoded::NeedsMemory(usize::MAX)))
}

fn encode<R: Read>(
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
