//! gRPC calls that count the keys or events of a response instead of decoding them.
//!
//! A generated client would keep and decode every list of 40 MB, and so take CPU time from the
//! members. It could not read a response slowly either.

use std::{marker::PhantomData, time::Duration};

use bytes::Bytes;
use catena_api::etcd::{etcdserverpb as pb, lockpb};
use futures_util::StreamExt;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::{HeaderMap, body::Frame};
use prost::Message;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, body::Body, transport::Channel};
use tower::ServiceExt;

/// Each message follows a flag for compression and its length.
const PREFIX_BYTES: usize = 5;

/// A request, and the method that takes it.
pub(super) trait Request: Message + 'static {
    type Response: Message + Default;
    const PATH: &'static str;
    /// The number of the response's repeated field that is counted.
    const ITEM_FIELD: Option<usize>;
}

macro_rules! requests {
    ($($request:ty => $response:ty, $path:literal, $field:expr;)*) => {
        $(impl Request for $request {
            type Response = $response;
            const PATH: &'static str = $path;
            const ITEM_FIELD: Option<usize> = $field;
        })*
    };
}

requests! {
    pb::RangeRequest => pb::RangeResponse, "/etcdserverpb.KV/Range", Some(2);
    pb::TxnRequest => pb::TxnResponse, "/etcdserverpb.KV/Txn", Some(3);
    pb::CompactionRequest => (), "/etcdserverpb.KV/Compact", None;
    pb::WatchRequest => pb::WatchResponse, "/etcdserverpb.Watch/Watch", Some(11);
    pb::LeaseGrantRequest => pb::LeaseGrantResponse, "/etcdserverpb.Lease/LeaseGrant", None;
    pb::LeaseKeepAliveRequest =>
        pb::LeaseKeepAliveResponse, "/etcdserverpb.Lease/LeaseKeepAlive", None;
    lockpb::LockRequest => lockpb::LockResponse, "/v3lockpb.Lock/Lock", None;
    lockpb::UnlockRequest => (), "/v3lockpb.Lock/Unlock", None;
}

/// A response that has only the last of its keys or events.
pub(super) struct Summary<M> {
    pub(super) message: M,
    /// The number of keys or events that the member sent.
    pub(super) items: usize,
}

/// Sends one request, and reads its response. `bytes_per_sec` limits the speed of reading.
pub(super) async fn unary<R: Request>(
    channel: Channel,
    request: &R,
    bytes_per_sec: Option<u32>,
) -> Result<Summary<R::Response>, Status> {
    let body = Body::new(Full::new(encode(request)));
    let mut responses = Responses::<R>::open(channel, body).await?;
    responses.bytes_per_sec = bytes_per_sec;
    let response = responses.next().await?;

    // Dropping the body before its trailers would reset the stream.
    while responses.body.frame().await.transpose()?.is_some() {}
    Ok(response)
}

/// A bidirectional stream.
pub(super) struct Stream<R> {
    requests: mpsc::Sender<Bytes>,
    responses: Responses<R>,
}

impl<R: Request> Stream<R> {
    /// Needs the first request, because etcd sends its headers with the first response.
    pub(super) async fn open(channel: Channel, first: &R) -> Result<Self, Status> {
        // Clients wait for a response before they send the next request.
        let (requests, receiver) = mpsc::channel(1);
        let messages = tokio_stream::once(encode(first)).chain(ReceiverStream::new(receiver));
        let frames = messages.map(|message| Ok::<_, Status>(Frame::data(message)));
        let responses = Responses::open(channel, Body::new(StreamBody::new(frames))).await?;
        Ok(Self {
            requests,
            responses,
        })
    }

    pub(super) fn send(&self, request: &R) {
        // If the stream has ended, `next` returns the reason.
        let _ = self.requests.try_send(encode(request));
    }

    pub(super) async fn next(&mut self) -> Result<Summary<R::Response>, Status> {
        self.responses.next().await
    }
}

fn encode(message: &impl Message) -> Bytes {
    let message = message.encode_to_vec();
    let length = (message.len() as u32).to_be_bytes();
    [&[0][..], &length, &message].concat().into()
}

struct Responses<R> {
    body: Body,
    decoder: Decoder,
    bytes_per_sec: Option<u32>,
    request: PhantomData<R>,
}

impl<R: Request> Responses<R> {
    async fn open(channel: Channel, body: Body) -> Result<Self, Status> {
        let request = hyper::Request::post(R::PATH)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(body)
            .expect("the path and the headers are valid");
        let response = channel.oneshot(request).await.map_err(transport_error)?;
        check_status(response.headers())?;

        Ok(Self {
            body: response.into_body(),
            decoder: Decoder::default(),
            bytes_per_sec: None,
            request: PhantomData,
        })
    }

    async fn next(&mut self) -> Result<Summary<R::Response>, Status> {
        let mut next_read = Instant::now();
        loop {
            if let Some(response) = self.decoder.decode::<R>()? {
                return Ok(response);
            }

            let Some(frame) = self.body.frame().await else {
                return Err(Status::unavailable("the member ended the stream"));
            };
            let frame = frame.map_err(transport_error)?;
            if let Some(trailers) = frame.trailers_ref() {
                check_status(trailers)?;
            }

            let chunk = frame.into_data().unwrap_or_default();
            self.decoder.push(&chunk);
            if let Some(rate) = self.bytes_per_sec {
                next_read += Duration::from_secs(chunk.len() as u64) / rate;
                sleep_until(next_read).await;
            }
        }
    }
}

fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(status),
        _ => Ok(()),
    }
}

/// The code is not `Unavailable`, so that no retry hides a response that a member has aborted.
fn transport_error(error: impl Into<anyhow::Error>) -> Status {
    Status::internal(format!("{:#}", error.into()))
}

/// Splits a body into messages, and discards each item when the next one has arrived.
#[derive(Default)]
struct Decoder {
    buffer: Vec<u8>,
    /// The start of the unread bytes in `buffer`.
    position: usize,
    /// The unread bytes of the current message; `None` between messages.
    remaining: Option<usize>,
    other_fields: Vec<u8>,
    last_item: Vec<u8>,
    items: usize,
}

impl Decoder {
    fn push(&mut self, chunk: &[u8]) {
        self.buffer.drain(..self.position);
        self.position = 0;
        self.buffer.extend_from_slice(chunk);
    }

    /// Returns the next message if it has arrived completely.
    fn decode<R: Request>(&mut self) -> Result<Option<Summary<R::Response>>, Status> {
        if self.remaining.is_none() {
            self.remaining = self.read_prefix();
        }
        self.read_fields(R::ITEM_FIELD);
        if self.remaining != Some(0) {
            return Ok(None);
        }

        self.remaining = None;
        let mut fields = std::mem::take(&mut self.other_fields);
        fields.append(&mut self.last_item);
        let message = R::Response::decode(Bytes::from(fields));
        Ok(Some(Summary {
            message: message.map_err(|error| Status::data_loss(error.to_string()))?,
            items: std::mem::take(&mut self.items),
        }))
    }

    fn read_prefix(&mut self) -> Option<usize> {
        let [_, length @ ..] = *self.buffer[self.position..].first_chunk::<PREFIX_BYTES>()?;
        self.position += PREFIX_BYTES;
        Some(u32::from_be_bytes(length) as usize)
    }

    fn read_fields(&mut self, item_field: Option<usize>) {
        let Some(remaining) = &mut self.remaining else {
            return;
        };
        let unread = &self.buffer[self.position..];
        let mut unread = &unread[..unread.len().min(*remaining)];

        let mut last_item = None;
        while let Some((number, field)) = first_field(unread) {
            if Some(number) == item_field {
                self.items += 1;
                last_item = Some(field);
            } else {
                self.other_fields.extend_from_slice(field);
            }
            unread = &unread[field.len()..];
            self.position += field.len();
            *remaining -= field.len();
        }

        if let Some(item) = last_item {
            self.last_item = item.to_vec();
        }
    }
}

/// The number and the bytes of the first field, if it is complete. etcd's API has no fields of a
/// fixed width.
fn first_field(bytes: &[u8]) -> Option<(usize, &[u8])> {
    const LENGTH_DELIMITED: usize = 2;

    let mut end = 0;
    let tag = varint(bytes, &mut end)?;
    let value = varint(bytes, &mut end)?;
    if tag & 7 == LENGTH_DELIMITED {
        end = end.checked_add(value)?;
    }
    Some((tag >> 3, bytes.get(..end)?))
}

fn varint(bytes: &[u8], position: &mut usize) -> Option<usize> {
    let mut value = 0;
    let mut shift = 0;
    while *position < bytes.len() && shift < usize::BITS {
        let byte = bytes[*position];
        *position += 1;
        value |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
        shift += 7;
    }
    None
}

#[cfg(test)]
mod tests {
    use catena_api::KeyValue;

    use super::*;

    fn response(keys: &[&str]) -> pb::RangeResponse {
        let kvs = keys
            .iter()
            .map(|key| KeyValue::tombstone(key.repeat(200).into()));
        pb::RangeResponse {
            header: None,
            kvs: kvs.collect(),
            more: true,
            count: 1000,
        }
    }

    #[test]
    fn items_are_counted_however_the_body_is_split() {
        let body = [encode(&response(&["a", "b", "c"])), encode(&response(&[]))].concat();
        for chunk_bytes in [1, 7, 300, body.len()] {
            let mut decoder = Decoder::default();
            let mut decoded = Vec::new();
            for chunk in body.chunks(chunk_bytes) {
                decoder.push(chunk);
                while let Some(summary) = decoder.decode::<pb::RangeRequest>().unwrap() {
                    decoded.push((summary.items, summary.message));
                }
            }
            assert_eq!(decoded, [(3, response(&["c"])), (0, response(&[]))]);
        }
    }
}
