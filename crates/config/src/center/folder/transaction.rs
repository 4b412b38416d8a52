//! Fits the changes of an apply into one transaction.

use catena_client::{
    nesting::{self, OPERATIONS_MAX, OVERHEAD_BYTES, REQUEST_BYTES_MAX},
    pb::{RequestOp, TxnRequest, request_op::Request},
};

use super::ApplyError;
use crate::{
    center::{
        conditions::Conditions,
        edit::{Edit, Update, Write},
    },
    documents::KeyKind,
};

/// Up to this number of edits, each has a condition of its own.
const SINGLE_CONDITIONS_MAX: usize = 32;

/// Refuses edits that certainly do not fit, because their checks could take long.
pub(super) fn check_early(edits: &[Edit]) -> Result<(), ApplyError> {
    let contents = edits.iter().map(|edit| match &edit.content {
        Update::Set(new) => new.bytes.len(),
        Update::Keep | Update::Delete => 0,
    });
    check_bytes(contents.sum())?;
    check_count(0, edits.len())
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
    check_count(compare.len(), operations.len())?;

    Ok(TxnRequest {
        success: nesting::nest(compare.len(), operations),
        compare,
        failure: Vec::new(),
    })
}

fn check_count(conditions: usize, operations: usize) -> Result<(), ApplyError> {
    if operations <= nesting::capacity(conditions) {
        return Ok(());
    }
    Err(ApplyError::TooLarge(format!(
        "the store's limit of {OPERATIONS_MAX} operations allows about 1,000 changed documents, in about 30 applications"
    )))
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
