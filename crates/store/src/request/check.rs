//! Validation of requests that needs no state. A request is checked before it is proposed, in the
//! same order as in etcd.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb::{
    self as pb,
    range_request::{SortOrder, SortTarget},
    request_op::Request as Op,
};
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};

use crate::{Error, mvcc::has_revision_filters};

/// Maximum nesting depth of transactions. A transaction without nested ones has depth 1.
///
/// prost decodes messages up to a nesting depth of 100. Each nested transaction adds two levels,
/// and the response to a read in the innermost transaction adds three more. Up to this limit, every
/// member can decode the command from its log, and a client with prost's limit can decode the
/// response. A command that was logged and cannot be decoded would stop every member. etcd allows
/// as many levels as `--max-txn-ops` allows operations.
pub const TXN_DEPTH_MAX: usize = 49;

/// Validates a range request.
pub fn range(request: &pb::RangeRequest) -> Result<(), Error> {
    check_key(&request.key)?;
    SortOrder::try_from(request.sort_order).map_err(|_| Error::InvalidSortOption)?;
    SortTarget::try_from(request.sort_target).map_err(|_| Error::InvalidSortOption)?;
    Ok(())
}

/// Validates a streamed range request. It must have the default order and no revision filters.
pub fn range_stream(request: &pb::RangeRequest) -> Result<(), Error> {
    range(request)?;
    let default_order = match request.sort_order() {
        SortOrder::None => true,
        SortOrder::Ascend => request.sort_target() == SortTarget::Key,
        SortOrder::Descend => false,
    };
    if !default_order {
        return Err(Error::StreamSort);
    }
    if has_revision_filters(request) {
        return Err(Error::StreamFilter);
    }
    Ok(())
}

/// Validates a put request.
pub fn put(request: &pb::PutRequest) -> Result<(), Error> {
    check_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(Error::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Error::LeaseProvided);
    }
    Ok(())
}

/// Validates a delete request.
pub fn delete_range(request: &pb::DeleteRangeRequest) -> Result<(), Error> {
    check_key(&request.key)
}

/// Validates a transaction with its nested transactions. Each list has at most `max_ops` operations
/// or compares. The limit of a nested transaction is `max_ops` minus the longest list of the outer
/// one. The nesting is at most [`TXN_DEPTH_MAX`].
pub fn txn(request: &pb::TxnRequest, max_ops: usize) -> Result<(), Error> {
    check_ops(request, max_ops, TXN_DEPTH_MAX)?;
    collect_writes(&request.success)?;
    collect_writes(&request.failure)?;
    Ok(())
}

/// Refuses a large transaction with too many operations before it is decoded. An operation of two bytes
/// takes hundreds when it is decoded. All other errors are left to the decoder and to [`txn`].
pub fn encoded_txn(encoded: &[u8], max_ops: usize) -> Result<(), Error> {
    /// Below this size, the order of the errors is etcd's.
    const CHECKED_BYTES_MIN: usize = 16 << 10;

    if encoded.len() < CHECKED_BYTES_MIN {
        return Ok(());
    }
    check_encoded_ops(encoded, max_ops, TXN_DEPTH_MAX)
}

fn check_encoded_ops(encoded: &[u8], max_ops: usize, max_depth: usize) -> Result<(), Error> {
    const COMPARE: u32 = 1;
    const SUCCESS: u32 = 2;
    const FAILURE: u32 = 3;
    const NESTED_TXN: u32 = 4;

    let depth_left = max_depth.checked_sub(1).ok_or(Error::TooManyOps)?;
    let length = |list| messages(encoded).filter(|(tag, _)| *tag == list).count();
    let ops = length(COMPARE).max(length(SUCCESS)).max(length(FAILURE));
    let left = max_ops.checked_sub(ops).ok_or(Error::TooManyOps)?;

    for (_, op) in messages(encoded).filter(|(tag, _)| matches!(*tag, SUCCESS | FAILURE)) {
        for (_, nested) in messages(op).filter(|(tag, _)| *tag == NESTED_TXN) {
            check_encoded_ops(nested, left, depth_left)?;
        }
    }
    Ok(())
}

/// The tag and the contents of each length-delimited field of a message, up to its first invalid field.
fn messages(mut encoded: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        loop {
            let (tag, wire_type) = decode_key(&mut encoded).ok()?;
            if wire_type == WireType::LengthDelimited {
                let length = prost::decode_length_delimiter(&mut encoded).ok()?;
                return Some((tag, encoded.split_off(..length)?));
            }
            skip_field(wire_type, tag, &mut encoded, DecodeContext::default()).ok()?;
        }
    })
}

/// Whether both branches of a transaction contain only ranges, so that it does not need the log.
pub fn is_read_only(request: &pb::TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| matches!(op.request, Some(Op::RequestRange(_))))
}

/// Whether a read-only transaction can be served from local state, because all its ranges are
/// serializable.
pub fn is_serializable(request: &pb::TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| matches!(&op.request, Some(Op::RequestRange(range)) if range.serializable))
}

fn check_key(key: &Bytes) -> Result<(), Error> {
    match key.is_empty() {
        true => Err(Error::EmptyKey),
        false => Ok(()),
    }
}

fn check_ops(request: &pb::TxnRequest, max_ops: usize, max_depth: usize) -> Result<(), Error> {
    let depth_left = max_depth.checked_sub(1).ok_or(Error::TooManyOps)?;
    let lengths = [
        request.compare.len(),
        request.success.len(),
        request.failure.len(),
    ];
    let ops = lengths.into_iter().max().unwrap_or(0);
    let left = max_ops.checked_sub(ops).ok_or(Error::TooManyOps)?;

    for compare in &request.compare {
        check_key(&compare.key)?;
    }

    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(Op::RequestRange(request)) => range(request)?,
            Some(Op::RequestPut(request)) => put(request)?,
            Some(Op::RequestDeleteRange(request)) => delete_range(request)?,
            Some(Op::RequestTxn(request)) => check_ops(request, left, depth_left)?,
            None => return Err(Error::KeyNotFound),
        }
    }
    Ok(())
}

/// The keys that a list of operations writes.
#[derive(Default)]
struct WriteSet {
    puts: HashSet<Bytes>,
    deleted: DeletedKeys,
}

/// Collects the keys that a branch writes. Fails if a key is put twice, or put and deleted.
///
/// The order of the checks is etcd's, so the same conflicts stay undetected: the deletes of the
/// branch itself are collected before nested transactions are checked, but the deletes of a nested
/// transaction are compared only with the operations after it.
fn collect_writes(ops: &[pb::RequestOp]) -> Result<WriteSet, Error> {
    let mut all = WriteSet::default();
    for op in ops {
        if let Some(Op::RequestDeleteRange(delete)) = &op.request {
            all.deleted.insert_delete(delete);
        }
    }

    for op in ops {
        if let Some(Op::RequestTxn(nested)) = &op.request {
            all.merge_nested(
                collect_writes(&nested.success)?,
                collect_writes(&nested.failure)?,
            )?;
        }
    }

    for op in ops {
        if let Some(Op::RequestPut(put)) = &op.request {
            all.put(put.key.clone())?;
        }
    }
    Ok(all)
}

impl WriteSet {
    fn put(&mut self, key: Bytes) -> Result<(), Error> {
        match self.deleted.contains(&key) || !self.puts.insert(key) {
            true => Err(Error::DuplicateKey),
            false => Ok(()),
        }
    }

    /// Adds both branches of a nested transaction. Only one of them will run.
    fn merge_nested(&mut self, success: WriteSet, failure: WriteSet) -> Result<(), Error> {
        for key in &success.puts {
            self.put(key.clone())?;
        }
        for key in failure.puts {
            if !success.puts.contains(&key) {
                self.put(key)?;
            } else if self.deleted.contains(&key) {
                return Err(Error::DuplicateKey);
            }
        }
        self.deleted.union(success.deleted);
        self.deleted.union(failure.deleted);
        Ok(())
    }
}

/// Deleted keys, as disjoint intervals from start to end. As in etcd, a range end of one zero byte
/// is taken literally, so such a delete is ignored here.
#[derive(Default)]
struct DeletedKeys {
    intervals: BTreeMap<Bytes, Bytes>,
}

impl DeletedKeys {
    fn insert_delete(&mut self, delete: &pb::DeleteRangeRequest) {
        let end = match delete.range_end.is_empty() {
            true => [&delete.key[..], b"\0"].concat().into(),
            false => delete.range_end.clone(),
        };
        self.insert(delete.key.clone(), end);
    }

    fn insert(&mut self, mut start: Bytes, mut end: Bytes) {
        if start >= end {
            return;
        }

        // If any interval touches the new one, the last interval that begins before `end` does.
        // Merge until none is left.
        while let Some((other, other_end)) = self.intervals.range(..=end.clone()).next_back() {
            if *other_end < start {
                break;
            }
            let other = other.clone();
            end = end.max(other_end.clone());
            start = start.min(other.clone());
            self.intervals.remove(&other);
        }
        self.intervals.insert(start, end);
    }

    fn contains(&self, key: &Bytes) -> bool {
        let candidate = self.intervals.range(..=key.clone()).next_back();
        candidate.is_some_and(|(_, end)| key < end)
    }

    fn union(&mut self, other: DeletedKeys) {
        for (start, end) in other.intervals {
            self.insert(start, end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Request};

    fn nested(depth: usize) -> pb::TxnRequest {
        let put = pb::PutRequest {
            key: "k".into(),
            ..Default::default()
        };
        let one = |op| pb::TxnRequest {
            success: vec![pb::RequestOp { request: Some(op) }],
            ..Default::default()
        };
        (1..depth).fold(one(Op::RequestPut(put)), |inner, _| {
            one(Op::RequestTxn(inner))
        })
    }

    #[test]
    fn encoded_transaction_is_refused_exactly_like_a_decoded_one() {
        use prost::Message;

        let padded = |mut request: pb::TxnRequest| {
            request.compare.push(pb::Compare {
                key: vec![b'k'; 20_000].into(),
                ..Default::default()
            });
            request
        };
        let with_ops = |count| {
            let get = Op::RequestRange(pb::RangeRequest {
                key: "k".into(),
                ..Default::default()
            });
            pb::TxnRequest {
                failure: vec![pb::RequestOp { request: Some(get) }; count],
                ..Default::default()
            }
        };
        let around = |inner| pb::TxnRequest {
            success: vec![pb::RequestOp {
                request: Some(Op::RequestTxn(inner)),
            }],
            ..Default::default()
        };

        for (request, expected) in [
            (with_ops(128), Ok(())),
            (with_ops(129), Err(Error::TooManyOps)),
            (around(with_ops(127)), Ok(())),
            (around(with_ops(128)), Err(Error::TooManyOps)),
            (nested(TXN_DEPTH_MAX), Ok(())),
            (nested(TXN_DEPTH_MAX + 1), Err(Error::TooManyOps)),
        ] {
            let request = padded(request);
            assert_eq!(txn(&request, 128), expected);
            assert_eq!(encoded_txn(&request.encode_to_vec(), 128), expected);
        }
    }

    /// The depth is limited even if `max_ops` is not. A service in the member's process calls the
    /// store directly, so no gRPC decoder has checked the depth of its transactions.
    #[test]
    fn accepted_transaction_can_be_decoded_from_the_log() {
        let deepest = nested(TXN_DEPTH_MAX);
        assert_eq!(txn(&deepest, usize::MAX), Ok(()));
        let command = Command::new(Request::Txn(deepest));
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        for depth in [TXN_DEPTH_MAX + 1, 200, 1000] {
            assert_eq!(txn(&nested(depth), usize::MAX), Err(Error::TooManyOps));
        }
    }

    /// The response to a read adds three levels in the innermost response: operation, range and
    /// pair.
    #[test]
    fn response_to_the_deepest_transaction_can_be_decoded() {
        use catena_api::etcd::etcdserverpb::response_op::Response;
        use prost::Message;

        let one = |response| pb::TxnResponse {
            responses: vec![pb::ResponseOp {
                response: Some(response),
            }],
            ..Default::default()
        };

        let range = pb::RangeResponse {
            header: Some(pb::ResponseHeader::default()),
            kvs: vec![Default::default()],
            ..Default::default()
        };
        let answer = (1..TXN_DEPTH_MAX).fold(one(Response::ResponseRange(range)), |inner, _| {
            one(Response::ResponseTxn(inner))
        });
        let decoded = pb::TxnResponse::decode(&*answer.encode_to_vec());
        assert_eq!(decoded.as_ref(), Ok(&answer));
    }

    #[test]
    fn deleted_intervals_merge() {
        let mut deleted = DeletedKeys::default();
        for (start, end) in [("b", "d"), ("f", "h"), ("d", "e"), ("z", "a"), ("a", "g")] {
            deleted.insert(start.into(), end.into());
        }
        let left: Vec<_> = deleted.intervals.iter().collect();
        assert_eq!(left, [(&Bytes::from("a"), &Bytes::from("h"))]);
        assert!(deleted.contains(&"a".into()) && deleted.contains(&"gz".into()));
        assert!(!deleted.contains(&"h".into()));
    }
}
