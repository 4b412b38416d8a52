//! Converts the JSON objects of a request body to gRPC messages.

use std::{future::ready, time::Duration};

use bytes::{Buf, BufMut, Bytes};
use futures_util::{StreamExt, stream};
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::{ByteStream, Reservation, error, spellings, splitter::Splitter};

/// Time to receive a message completely, as for gRPC. Only a stream may pause between messages.
pub(crate) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Estimated memory of a parsed object, which allocates a B-tree node for its fields. The object's
/// JSON text may be a hundred times smaller.
const OBJECT_BYTES: usize = 1024;

/// Estimated memory of an element of a list or an object in a tree of JSON.
const VALUE_BYTES: usize = 128;

/// Reads the messages of one call.
pub(crate) struct RequestReader {
    body: ByteStream,
    /// Received bytes that have not been processed.
    chunk: Bytes,
    descriptor: MessageDescriptor,
    json_bytes_max: usize,
    /// Memory of the current message.
    reservation: Reservation,
}

impl RequestReader {
    pub(crate) fn new(
        body: ByteStream,
        descriptor: MessageDescriptor,
        json_bytes_max: usize,
        reservation: Reservation,
    ) -> Self {
        Self {
            body: body.fuse().boxed(),
            chunk: Bytes::new(),
            descriptor,
            json_bytes_max,
            reservation,
        }
    }

    /// The messages of a streaming request. Each is read when the service asks for it.
    pub(crate) fn into_stream(self) -> ByteStream {
        let messages = stream::try_unfold(self, |mut reader| async move {
            let message = reader.next(None).await?;
            Ok(message.map(|message| (message, reader)))
        });
        messages.fuse().boxed()
    }

    /// Reads the message of an RPC that takes only one. As in etcd, an empty body is an empty
    /// message, and text after the first object is ignored.
    ///
    /// With `reads_to_end`, the rest of the body is discarded first. Otherwise, an HTTP/1
    /// connection would be closed, and a client that is still sending might miss the response.
    pub(crate) async fn into_single(mut self, reads_to_end: bool) -> Result<ByteStream, Status> {
        let deadline = Instant::now() + MESSAGE_TIMEOUT;
        let message = self.next(Some(deadline)).await;
        if message.is_err() {
            (self.reservation)(0)?;
        }
        if reads_to_end {
            let discard = async { while let Some(Ok(_)) = self.body.next().await {} };
            let _incomplete = timeout_at(deadline, discard).await;
        }

        let message = match message? {
            Some(message) => message,
            None => encode(&DynamicMessage::new(self.descriptor)),
        };

        // The message stays reserved while the call waits for a write permit.
        let reservation = self.reservation;
        let messages = stream::once(ready(Ok(message))).inspect(move |_| {
            let _held = &reservation;
        });
        Ok(messages.boxed())
    }

    /// The next message; `None` at the end of the body. Without a `deadline`, the time limit starts
    /// with the first byte of the message.
    async fn next(&mut self, mut deadline: Option<Instant>) -> Result<Option<Bytes>, Status> {
        let mut splitter = Splitter::default();
        loop {
            let taken = splitter.push(&self.chunk)?;
            self.chunk.advance(taken);
            if splitter.text.len() > self.json_bytes_max {
                let text = format!("JSON request is larger than {} bytes", self.json_bytes_max);
                return Err(Status::resource_exhausted(text));
            }

            (self.reservation)(splitter.text.capacity())?;
            if splitter.is_complete() {
                return self.convert(&splitter).map(Some);
            }
            if !splitter.text.is_empty() {
                deadline.get_or_insert_with(|| Instant::now() + MESSAGE_TIMEOUT);
            }

            // An empty slice would keep the buffer of the connection in memory.
            self.chunk = Bytes::new();

            let chunk = match deadline {
                Some(deadline) => timeout_at(deadline, self.body.next()).await,
                None => Ok(self.body.next().await),
            };
            match chunk.map_err(|_| error::deadline_exceeded())? {
                Some(chunk) => self.chunk = chunk?,
                None if splitter.text.is_empty() => return Ok(None),
                None => return Err(Status::invalid_argument("unexpected EOF")),
            }
        }
    }

    fn convert(&mut self, object: &Splitter) -> Result<Bytes, Status> {
        let bytes = object.text.capacity() + object.objects * OBJECT_BYTES;
        (self.reservation)(bytes)?;

        let options = DeserializeOptions::new().deny_unknown_fields(false);
        let descriptor = &self.descriptor;
        let mut text = serde_json::Deserializer::from_slice(&object.text);
        let parsed =
            DynamicMessage::deserialize_with_options(descriptor.clone(), &mut text, &options);

        // Unusual spellings need a tree of the JSON, so they are tried last.
        let parsed = parsed.or_else(|error| {
            let values = object.text.iter().filter(|it| b",[".contains(it)).count();
            (self.reservation)(2 * bytes + values * VALUE_BYTES)?;
            let again = serde_json::from_slice(&object.text).and_then(|mut json| {
                spellings::normalize(descriptor, &mut json);
                DynamicMessage::deserialize_with_options(descriptor.clone(), json, &options)
            });
            again.map_err(|_| invalid_json(&error))
        });

        let message = encode(&parsed?);
        (self.reservation)(message.len())?;
        Ok(message)
    }
}

/// Encodes a message with gRPC's length prefix.
fn encode(message: &DynamicMessage) -> Bytes {
    let length = message.encoded_len();
    let mut encoded = Vec::with_capacity(5 + length);
    encoded.put_u8(0);
    // An overlong message gets the length `u32::MAX`, which the services reject.
    encoded.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    message.encode_raw(&mut encoded);
    encoded.into()
}

/// Says what was expected and where. The value that was found is left out: it may be a password.
fn invalid_json(error: &serde_json::Error) -> Status {
    let text = error.to_string();
    Status::invalid_argument(match text.rsplit_once(", expected ") {
        Some((_, expected)) => format!("invalid JSON request: expected {expected}"),
        None => format!("invalid JSON request: {text}"),
    })
}
