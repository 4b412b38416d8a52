//! The number of bytes that a request counts against the storage quota.

use catena_api::etcd::etcdserverpb::{self as pb, request_op::Request as Op};

use crate::Request;

/// Overhead of a key-value pair, as in etcd.
const PAIR_OVERHEAD_BYTES: u64 = 256;

/// Bytes of a lease.
const LEASE_BYTES: u64 = 64;

/// Bytes that the request adds to the database; 0 if the quota does not restrict it. A transaction
/// counts as its larger branch.
pub fn cost(request: &Request) -> u64 {
    match request {
        Request::Put(put) => put_cost(put),
        Request::Txn(txn) => txn_cost(txn),
        Request::LeaseGrant(_) => LEASE_BYTES,
        Request::DeleteRange(_)
        | Request::Compact(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseCheckpoint(_)
        | Request::Alarm(_)
        | Request::Member(_)
        | Request::Auth(_)
        | Request::ClusterVersion(_) => 0,
    }
}

fn put_cost(put: &pb::PutRequest) -> u64 {
    PAIR_OVERHEAD_BYTES + put.key.len() as u64 + put.value.len() as u64
}

fn txn_cost(txn: &pb::TxnRequest) -> u64 {
    let branch = |ops: &[pb::RequestOp]| {
        let costs = ops.iter().map(|op| match &op.request {
            Some(Op::RequestPut(put)) => put_cost(put),
            Some(Op::RequestTxn(nested)) => txn_cost(nested),
            Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => 0,
        });
        costs.sum::<u64>()
    };
    branch(&txn.success).max(branch(&txn.failure))
}
