//! Encodes a large message as a list of chunks.
//!
//! Long values are not copied: each is a chunk that shares the bytes of the stored record.
//! Everything else is copied into buffers. So a response needs hardly more memory than the data
//! that was read for it, and no buffer is reallocated.

use std::{collections::VecDeque, mem};

use bytes::{BufMut, Bytes, BytesMut};
use catena_api::etcd::etcdserverpb::{self as pb, response_op::Response as OpResponse};
use prost::{
    Message,
    encoding::{self, WireType},
};
use tonic::Status;

use super::length_prefix;

/// Size of the buffers for copied data.
const BUFFER_BYTES: usize = 64 << 10;

/// Values of at least this size are shared and not copied.
const SHARED_VALUE_BYTES_MIN: usize = 16 << 10;

/// Maximum length of a field's tag and length.
const FIELD_HEADER_LEN_MAX: usize = 2 * 10;

// Field numbers in etcd's rpc.proto.
const RANGE_KVS: u32 = 2;
const STREAM_RANGE: u32 = 1;
const TXN_RESPONSES: u32 = 3;
const OP_RANGE: u32 = 1;
const OP_TXN: u32 = 4;

/// An encoded message in chunks.
#[derive(Default)]
pub(crate) struct ChunkedMessage {
    chunks: VecDeque<Bytes>,
    buffer: BytesMut,
    /// The bytes that have not been returned as chunks.
    pub(crate) remaining_bytes: usize,
}

/// A message that can be encoded in chunks.
pub(crate) trait EncodeChunks: Message + Default {
    /// Appends the encoded message.
    fn encode_chunks(self, chunks: &mut ChunkedMessage) {
        chunks.put(&self);
    }
}

impl ChunkedMessage {
    /// Encodes `response` as a gRPC message, with its length prefix.
    pub(crate) fn encode(response: impl EncodeChunks) -> Result<Self, Status> {
        let length = response.encoded_len();
        let prefix = length_prefix::prefix(length)?;
        let mut chunks = Self {
            remaining_bytes: prefix.len() + length,
            ..Self::default()
        };
        chunks.reserve(prefix.len());
        chunks.buffer.put_slice(&prefix);
        response.encode_chunks(&mut chunks);
        chunks.flush_buffer();
        Ok(chunks)
    }

    /// The next chunk of at most `bytes` bytes; `None` after the last.
    pub(crate) fn next_chunk(&mut self, bytes: usize) -> Option<Bytes> {
        let chunk = self.chunks.front_mut()?;
        self.remaining_bytes -= chunk.len().min(bytes);
        if chunk.len() > bytes {
            return Some(chunk.split_to(bytes));
        }
        self.chunks.pop_front()
    }

    /// Ensures that the buffer has room for `bytes` more bytes.
    fn reserve(&mut self, bytes: usize) {
        if self.buffer.capacity() - self.buffer.len() < bytes {
            self.flush_buffer();
            self.buffer = BytesMut::with_capacity(BUFFER_BYTES.max(bytes));
        }
    }

    /// Makes the buffered bytes a chunk.
    fn flush_buffer(&mut self) {
        if !self.buffer.is_empty() {
            self.chunks.push_back(self.buffer.split().freeze());
        }
    }

    fn put(&mut self, message: &impl Message) {
        self.reserve(message.encoded_len());
        message.encode_raw(&mut self.buffer);
    }

    /// Appends the tag and length of a field whose value has `length` bytes.
    fn put_field_header(&mut self, field: u32, length: usize) {
        self.reserve(FIELD_HEADER_LEN_MAX);
        encoding::encode_key(field, WireType::LengthDelimited, &mut self.buffer);
        encoding::encode_varint(length as u64, &mut self.buffer);
    }

    fn put_bytes(&mut self, field: u32, bytes: &Bytes) {
        self.put_field_header(field, bytes.len());
        if bytes.len() < SHARED_VALUE_BYTES_MIN {
            self.reserve(bytes.len());
            self.buffer.put_slice(bytes);
        } else {
            self.flush_buffer();
            self.chunks.push_back(bytes.clone());
        }
    }

    fn put_nested(&mut self, field: u32, message: impl EncodeChunks) {
        self.put_field_header(field, message.encoded_len());
        message.encode_chunks(self);
    }
}

// In protobuf, the concatenation of two encoded messages is the encoding of the merged message. So
// a message can be encoded in several parts.

impl EncodeChunks for pb::RangeResponse {
    fn encode_chunks(mut self, chunks: &mut ChunkedMessage) {
        let kvs = mem::take(&mut self.kvs);
        let end = Self {
            more: mem::take(&mut self.more),
            count: mem::take(&mut self.count),
            ..Self::default()
        };
        chunks.put(&self);
        for kv in kvs {
            chunks.put_bytes(RANGE_KVS, kv.as_encoded());
        }
        chunks.put(&end);
    }
}

impl EncodeChunks for pb::RangeStreamResponse {
    fn encode_chunks(self, chunks: &mut ChunkedMessage) {
        if let Some(range) = self.range_response {
            chunks.put_nested(STREAM_RANGE, range);
        }
    }
}

impl EncodeChunks for pb::LeaseLeasesResponse {}

impl EncodeChunks for pb::LeaseTimeToLiveResponse {}

impl EncodeChunks for pb::TxnResponse {
    fn encode_chunks(mut self, chunks: &mut ChunkedMessage) {
        let responses = mem::take(&mut self.responses);
        chunks.put(&self);
        for op in responses {
            chunks.put_field_header(TXN_RESPONSES, op.encoded_len());
            match op.response {
                Some(OpResponse::ResponseRange(range)) => chunks.put_nested(OP_RANGE, range),
                Some(OpResponse::ResponseTxn(txn)) => chunks.put_nested(OP_TXN, txn),
                response => chunks.put(&pb::ResponseOp { response }),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use catena_api::KeyValueView;

    use super::*;

    fn range(lengths: &[usize]) -> pb::RangeResponse {
        let kvs = lengths.iter().enumerate().map(|(number, length)| {
            KeyValueView {
                key: Bytes::from(format!("key/{number}")),
                mod_revision: number as i64,
                value: Bytes::from(vec![b'v'; *length]),
                ..KeyValueView::default()
            }
            .encode()
        });

        pb::RangeResponse {
            header: Some(pb::ResponseHeader {
                revision: 300,
                ..Default::default()
            }),
            kvs: kvs.collect(),
            more: true,
            count: 1 << 20,
        }
    }

    fn read_all(mut chunked: ChunkedMessage, bytes: usize) -> Vec<u8> {
        let mut all = Vec::new();
        while let Some(chunk) = chunked.next_chunk(bytes) {
            assert!((1..=bytes).contains(&chunk.len()));
            all.extend(chunk);
        }
        all
    }

    fn check(response: impl EncodeChunks + Clone) {
        let encoded = response.encode_to_vec();
        for bytes in [1000, 64 << 10, usize::MAX] {
            let all = read_all(ChunkedMessage::encode(response.clone()).unwrap(), bytes);
            let (prefix, message) = all.split_at(length_prefix::PREFIX_LEN);
            assert_eq!(prefix, length_prefix::prefix(encoded.len()).unwrap());
            assert!(message == encoded, "differs from prost's encoding");
        }
    }

    #[test]
    fn chunks_equal_the_encoding_of_prost() {
        let long = SHARED_VALUE_BYTES_MIN;
        let lengths: [&[usize]; 5] = [
            &[],
            &[10; 2000],
            &[long, 1, long - 50, 3 * long, BUFFER_BYTES],
            &[1 << 20],
            &[BUFFER_BYTES - 60, 1, 2, 3],
        ];
        for lengths in lengths {
            check(range(lengths));
        }
        check(pb::RangeResponse::default());

        let op = |response| pb::ResponseOp {
            response: Some(response),
        };
        let inner = pb::TxnResponse {
            header: None,
            succeeded: false,
            responses: vec![op(OpResponse::ResponseRange(range(&[5, 100_000])))],
        };

        check(pb::TxnResponse {
            header: range(&[]).header,
            succeeded: true,
            responses: vec![
                op(OpResponse::ResponseRange(range(&[long; 3]))),
                op(OpResponse::ResponsePut(pb::PutResponse::default())),
                op(OpResponse::ResponseTxn(inner)),
                op(OpResponse::ResponseRange(pb::RangeResponse::default())),
            ],
        });
    }

    #[test]
    fn long_value_is_not_copied() {
        let response = range(&[1 << 20]);
        let record = response.kvs[0].as_encoded().clone();
        let mut chunked = ChunkedMessage::encode(response).unwrap();
        let chunks: Vec<_> = std::iter::from_fn(|| chunked.next_chunk(usize::MAX)).collect();
        assert!(chunks.iter().any(|chunk| chunk.as_ptr() == record.as_ptr()));
    }
}
