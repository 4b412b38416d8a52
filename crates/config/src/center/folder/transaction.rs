//! Fits the changes of an apply into one transaction.
//!
//! By default, etcd accepts 128 conditions and 128 operations in a transaction. An operation can be a nested
//! transaction, which may have as many operations as the outer one leaves unused. So 64 nested transactions
//! without conditions of their own carry 4,096 operations, which all take effect at one revision.

use catena_client::{
    pb::{RequestOp, TxnRequest, request_op::Request},
    request::Operation,
};

use super::ApplyError;
use crate::{
    center::{
        conditions::Conditions,
        edit::{Edit, Update, Write},
    },
    documents::KeyKind,
};

const OPERATIONS_MAX: usize = 128;

/// The largest request that etcd accepts by default.
const REQUEST_BYTES_MAX: usize = 1536 * 1024;

/// An upper bound for what an operation or a condition adds to its keys and its value.
const OVERHEAD_BYTES: usize = 32;

/// Up to this number of edits, each has a condition of its own.
const SINGLE_CONDITIONS_MAX: usize = 32;

/// Refuses edits that certainly do not fit, because their checks could take long.
pub(super) fn check_early(edits: &[Edit]) -> Result<(), ApplyError> {
    let contents = edits.iter().map(|edit| match &edit.content {
        Update::Set(new) => new.bytes.len(),
        Update::Keep | Update::Delete => 0,
    });
    check_bytes(contents.sum())?;
    chunk_size(0, edits.len()).map(drop)
}

/// Requires that what the edits replace is unchanged since it was read.
///
/// A condition on a prefix sees every write, but no deletion. Deletions are written to the history, so a
/// condition on that prefix sees them. The store then reads the whole history, so a small apply has a condition
/// on one key of each document instead.
pub(super) fn add_conditions(
    conditions: &mut Conditions,
    edits: &[Edit],
    writes: &[Write],
    read_at: i64,
) {
    for (Edit { name, stored, .. }, write) in edits.iter().zip(writes) {
        conditions.add_prefix(name.app().prefix(KeyKind::Document), read_at);
        conditions.add_prefix(name.app().prefix(KeyKind::Schema), read_at);

        if edits.len() > SINGLE_CONDITIONS_MAX {
            conditions.add_prefix(name.app().prefix(KeyKind::History), read_at);
        } else if let Some(content) = &stored.content {
            conditions.add_key(name.key(KeyKind::Document), content.mod_revision);
        } else if let Some(entry) = &write.entry {
            // The history has this version if the document is published and deleted in the meantime.
            conditions.add_key(name.history_key(entry.meta.version), 0);
        }
    }
}

pub(super) fn transaction(
    conditions: Conditions,
    operations: Vec<RequestOp>,
) -> Result<TxnRequest, ApplyError> {
    let compare = conditions.into_compares();
    let compare_bytes = compare
        .iter()
        .map(|compare| compare.key.len() + compare.range_end.len());
    let sizes = operations
        .iter()
        .map(size_of_operation)
        .chain(compare_bytes);
    check_bytes(sizes.map(|size| size + OVERHEAD_BYTES).sum())?;

    let success = if compare.len().max(operations.len()) <= OPERATIONS_MAX {
        operations
    } else {
        let size = chunk_size(compare.len(), operations.len())?;
        operations.chunks(size).map(nested).collect()
    };
    Ok(TxnRequest {
        compare,
        success,
        failure: Vec::new(),
    })
}

/// The number of operations in each nested transaction.
fn chunk_size(conditions: usize, operations: usize) -> Result<usize, ApplyError> {
    let outer = conditions.max(OPERATIONS_MAX / 2);
    let size = OPERATIONS_MAX.saturating_sub(outer);
    if operations <= outer * size {
        return Ok(size);
    }
    Err(ApplyError::TooLarge(format!(
        "the store's limit of {OPERATIONS_MAX} operations allows about 1,000 changed documents, in about 30 applications"
    )))
}

fn nested(operations: &[RequestOp]) -> RequestOp {
    let txn = TxnRequest {
        success: operations.to_vec(),
        ..TxnRequest::default()
    };
    txn.op()
}

fn check_bytes(bytes: usize) -> Result<(), ApplyError> {
    if bytes <= REQUEST_BYTES_MAX {
        return Ok(());
    }
    Err(ApplyError::TooLarge(format!(
        "with the copies for the history, it has at least {bytes} bytes, and the limit is {REQUEST_BYTES_MAX}"
    )))
}

fn size_of_operation(operation: &RequestOp) -> usize {
    match &operation.request {
        Some(Request::RequestPut(put)) => put.key.len() + put.value.len(),
        Some(Request::RequestDeleteRange(delete)) => delete.key.len() + delete.range_end.len(),
        Some(Request::RequestRange(_) | Request::RequestTxn(_)) | None => 0,
    }
}
