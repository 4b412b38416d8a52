//! Requests that are encoded before a load starts.

use bytes::{Buf, Bytes};
use catena_api::etcd::etcdserverpb::{
    self as pb,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
};
use prost::{Message, encoding};
use rand::{Rng, SeedableRng, rngs::StdRng, seq::SliceRandom};

/// Encoded messages of one kind with their gRPC prefixes, stored contiguously.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    bytes: Vec<u8>,
    /// The offset at which each message ends.
    ends: Vec<usize>,
}

impl Requests {
    /// Encodes messages.
    pub(crate) fn encode<M: Message>(messages: impl IntoIterator<Item = M>) -> Self {
        let mut requests = Self::default();
        for message in messages {
            put_message(&message, &mut requests.bytes);
            requests.ends.push(requests.bytes.len());
        }
        requests
    }

    /// The request at an index, modulo their number.
    pub(crate) fn get(&self, index: usize) -> &[u8] {
        let index = index % self.ends.len();
        let begin = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[begin..self.ends[index]]
    }
}

/// Appends a message with its gRPC prefix.
pub(crate) fn put_message(message: &impl Message, out: &mut Vec<u8>) {
    let length = u32::try_from(message.encoded_len()).expect("requests are short");
    out.push(0);
    out.extend_from_slice(&length.to_be_bytes());
    message.encode(out).expect("a vector grows");
}

/// A number of keys with the same prefix, each followed by eight digits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keys {
    /// The common prefix.
    pub(crate) prefix: &'static str,
    /// The number of keys.
    pub(crate) count: usize,
}

impl Keys {
    /// The key at an index.
    pub(crate) fn key(self, index: usize) -> Bytes {
        format!("{}{index:08}", self.prefix).into()
    }

    /// All indexes in an order that is random but the same in each run.
    pub(crate) fn shuffled(self) -> Vec<usize> {
        let mut indexes: Vec<_> = (0..self.count).collect();
        indexes.shuffle(&mut StdRng::seed_from_u64(SEED));
        indexes
    }
}

const SEED: u64 = 0x00ca_7e9a;

/// A random value that cannot be compressed, the same in each run.
pub(crate) fn value(bytes: usize) -> Bytes {
    let mut value = vec![0; bytes];
    StdRng::seed_from_u64(SEED).fill_bytes(&mut value);
    value.into()
}

/// A put without options.
pub(crate) fn put(key: Bytes, value: Bytes) -> pb::PutRequest {
    pb::PutRequest {
        key,
        value,
        ..Default::default()
    }
}

/// A transaction with one put and no condition.
pub(crate) fn txn(put: pb::PutRequest) -> pb::TxnRequest {
    pb::TxnRequest {
        success: vec![pb::RequestOp {
            request: Some(Request::RequestPut(put)),
        }],
        ..Default::default()
    }
}

/// A transaction that puts a key if it was last modified at `mod_revision`, and else reads it.
fn swap(put: pb::PutRequest, mod_revision: i64) -> pb::TxnRequest {
    let get = pb::RangeRequest {
        key: put.key.clone(),
        ..Default::default()
    };
    pb::TxnRequest {
        compare: vec![pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: put.key.clone(),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::ModRevision(mod_revision)),
        }],
        failure: vec![pb::RequestOp {
            request: Some(Request::RequestRange(get)),
        }],
        ..txn(put)
    }
}

/// A compare-and-swap request for one key. It is encoded in advance, except for the revision, which
/// is known only after the previous swap.
#[derive(Clone, Debug)]
pub(crate) struct Swap {
    message: Vec<u8>,
    /// Offset of the revision in the message.
    revision: usize,
}

/// Length of the revision's varint. Varints may be longer than necessary, so the length is constant
/// for all revisions below 2^35.
const REVISION_BYTES: usize = 5;
/// A revision whose varint has exactly this length and occurs nowhere else in the message. It marks
/// the place of the actual revision.
const REVISION_MARK: i64 = (1 << 35) - 1;

impl Swap {
    /// A request for a key that does not exist yet.
    pub(crate) fn new(key: Bytes, value: Bytes) -> Self {
        let mut message = Vec::new();
        put_message(&swap(put(key, value), REVISION_MARK), &mut message);
        let mut mark = Vec::new();
        encoding::encode_varint(REVISION_MARK as u64, &mut mark);
        let index = message.windows(mark.len()).position(|part| part == mark);
        let mut swap = Self {
            message,
            revision: index.expect("the compare comes first"),
        };
        swap.expect(0);
        swap
    }

    /// Sets the expected revision of the key.
    pub(crate) fn expect(&mut self, mod_revision: i64) {
        let mut rest = mod_revision as u64;
        let index = self.revision..self.revision + REVISION_BYTES;
        for byte in &mut self.message[index.clone()] {
            *byte = 0x80 | (rest & 0x7f) as u8;
            rest >>= 7;
        }
        self.message[index.end - 1] &= 0x7f;
    }

    /// The encoded message.
    pub(crate) fn message(&self) -> &[u8] {
        &self.message
    }
}

/// Reads the revision of a transaction response and whether its condition was true. `None` if the
/// message is not such a response.
pub(crate) fn txn_answer(message: &[u8]) -> Option<(i64, bool)> {
    let (mut revision, mut succeeded) = (None, false);
    for (tag, value) in Fields(message) {
        match (tag, value) {
            (1, Value::Bytes(header)) => {
                let mut fields = Fields(header);
                revision = fields.find_map(|(tag, value)| match value {
                    Value::Number(number) if tag == 3 => Some(number as i64),
                    Value::Number(_) | Value::Bytes(_) => None,
                });
            }
            (2, Value::Number(number)) => succeeded = number == 1,
            _ => {}
        }
    }
    Some((revision?, succeeded))
}

/// Iterates over the fields of an encoded message. Stops at the first field that is neither a
/// varint nor length-delimited.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    /// A varint.
    Number(u64),
    /// A string, bytes or an embedded message.
    Bytes(&'a [u8]),
}

impl<'a> Iterator for Fields<'a> {
    type Item = (u32, Value<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        if !self.0.has_remaining() {
            return None;
        }

        let key = encoding::decode_varint(&mut self.0).ok()?;
        let number = encoding::decode_varint(&mut self.0).ok()?;
        let value = match key & 7 {
            0 => Value::Number(number),
            2 => {
                let (bytes, rest) = self.0.split_at_checked(usize::try_from(number).ok()?)?;
                self.0 = rest;
                Value::Bytes(bytes)
            }
            _ => return None,
        };
        Some((u32::try_from(key >> 3).ok()?, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode<M: Message + Default>(framed: &[u8]) -> M {
        let (prefix, message) = framed.split_at(5);
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        assert_eq!(prefix, [&[0][..], &length].concat());
        M::decode(message).unwrap()
    }

    #[test]
    fn request_index_wraps_around() {
        let keys = Keys {
            prefix: "k/",
            count: 3,
        };
        let all = (0..3).map(|index| put(keys.key(index), value(index)));
        let requests = Requests::encode(all);
        for index in 0..7 {
            let found: pb::PutRequest = decode(requests.get(index));
            assert_eq!(found.key, format!("k/{:08}", index % 3));
        }
    }

    #[test]
    fn swap_contains_the_expected_revision() {
        let mut swap = Swap::new("key".into(), value(256));
        for revision in [0, 1, 127, 128, 1 << 34] {
            swap.expect(revision);
            let found: pb::TxnRequest = decode(swap.message());
            let wanted = super::swap(put("key".into(), value(256)), revision);
            assert_eq!(found, wanted);
        }
    }

    #[test]
    fn transaction_response_is_decoded() {
        let header = pb::ResponseHeader {
            cluster_id: u64::MAX,
            member_id: 1 << 63,
            revision: 300,
            raft_term: 2,
        };
        let answer = pb::TxnResponse {
            header: Some(header),
            succeeded: true,
            ..Default::default()
        };
        assert_eq!(txn_answer(&answer.encode_to_vec()), Some((300, true)));
        assert_eq!(txn_answer(&[]), None);
    }
}
