//! Fits many operations into one transaction.
//!
//! By default, etcd accepts 128 conditions and 128 operations in a transaction. An operation can be a nested
//! transaction, which may have as many operations as the outer one leaves unused. So 64 nested transactions
//! without conditions of their own carry 4,096 operations, which all take effect at one revision.

use crate::{
    pb::{RequestOp, TxnRequest},
    request::Operation,
};

/// The default of etcd's `--max-txn-ops`.
pub const OPERATIONS_MAX: usize = 128;

/// The default of etcd's `--max-request-bytes`.
pub const REQUEST_BYTES_MAX: usize = 1536 * 1024;

/// An upper bound for the bytes that an operation or a condition adds to its keys and its value.
pub const OVERHEAD_BYTES: usize = 32;

/// The most operations that [`nest`] fits into a transaction with this number of conditions.
pub fn capacity(conditions: usize) -> usize {
    if conditions > OPERATIONS_MAX {
        return 0;
    }
    let outer = outer_size(conditions);
    (outer * (OPERATIONS_MAX - outer)).max(OPERATIONS_MAX)
}

/// Puts operations into nested transactions, if there are too many for a plain one. The store refuses
/// the result if they exceed the [`capacity`].
pub fn nest(conditions: usize, operations: Vec<RequestOp>) -> Vec<RequestOp> {
    if operations.len() <= OPERATIONS_MAX {
        return operations;
    }
    let size = OPERATIONS_MAX.saturating_sub(outer_size(conditions)).max(1);
    let nested = operations.chunks(size).map(|chunk| TxnRequest {
        success: chunk.to_vec(),
        ..TxnRequest::default()
    });
    nested.map(Operation::op).collect()
}

fn outer_size(conditions: usize) -> usize {
    conditions.max(OPERATIONS_MAX / 2)
}
