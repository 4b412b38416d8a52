//! Transactions of clients.
//!
//! A transaction is executed in three steps, as in etcd:
//!
//! 1. All compares are evaluated on the state before the transaction, including those of nested
//!    transactions on the chosen path.
//! 2. The operations on the chosen path are validated on the same state. No operation fails after
//!    this step.
//! 3. The operations are executed in order. Each sees the effects of the previous ones.

use catena_api::etcd::etcdserverpb::{
    self as pb,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request as Op,
    response_op::Response as Answer,
};

use super::{interval::Interval, read_view::ReadView, write_txn::WriteTxn};
use crate::{Error, Fatal, ReadError};

/// The branch that was chosen for a transaction, and for each of its nested transactions in the
/// order of operations.
struct TxnPath {
    succeeded: bool,
    nested: Vec<TxnPath>,
}

/// Executes a transaction that may write. The response has no header.
pub(super) fn run_txn(
    write_txn: &mut WriteTxn<'_>,
    request: &pb::TxnRequest,
) -> Result<pb::TxnResponse, ReadError> {
    let view = write_txn.view();
    let path = choose_path(&view, request)?;
    validate(&view, write_txn, request, &path)?;
    execute(write_txn, request, &path)
}

/// Executes a transaction that contains only ranges. The response has no outermost header.
pub(crate) fn read_only_txn(
    view: &ReadView<'_>,
    request: &pb::TxnRequest,
) -> Result<pb::TxnResponse, ReadError> {
    let succeeded = compares_hold(view, &request.compare)?;
    let ranges = branch(request, succeeded)
        .iter()
        .map(|op| match &op.request {
            Some(Op::RequestRange(range)) => Ok(range),
            _ => Err(Error::KeyNotFound),
        });
    let ranges: Vec<&pb::RangeRequest> = ranges.collect::<Result<_, Error>>()?;
    for range in &ranges {
        check_range(view, range)?;
    }

    let answer =
        |range: &&pb::RangeRequest| Ok(respond(Answer::ResponseRange(answer_range(view, range)?)));
    Ok(pb::TxnResponse {
        header: None,
        succeeded,
        responses: ranges
            .iter()
            .map(answer)
            .collect::<Result<_, ReadError>>()?,
    })
}

fn branch(request: &pb::TxnRequest, succeeded: bool) -> &[pb::RequestOp] {
    if succeeded {
        &request.success
    } else {
        &request.failure
    }
}

fn choose_path(view: &ReadView<'_>, request: &pb::TxnRequest) -> Result<TxnPath, Fatal> {
    let succeeded = compares_hold(view, &request.compare)?;
    let nested = branch(request, succeeded)
        .iter()
        .filter_map(|op| match &op.request {
            Some(Op::RequestTxn(nested)) => Some(choose_path(view, nested)),
            _ => None,
        })
        .collect::<Result<_, Fatal>>()?;
    Ok(TxnPath { succeeded, nested })
}

fn compares_hold(view: &ReadView<'_>, compares: &[pb::Compare]) -> Result<bool, Fatal> {
    for compare in compares {
        if !compare_holds(view, compare)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether every key of the interval satisfies the compare. If there is no key, a compare of values
/// fails, and numbers are compared with 0.
fn compare_holds(view: &ReadView<'_>, compare: &pb::Compare) -> Result<bool, Fatal> {
    let interval = Interval::new(&compare.key, &compare.range_end);
    let mut keys = view.live(&interval, view.revision).peekable();
    if keys.peek().is_none() {
        let is_value = compare.target == CompareTarget::Value as i32;
        return Ok(!is_value && holds(compare, 0.cmp(&number(compare))));
    }

    for (key, key_version) in keys {
        let stored = match CompareTarget::try_from(compare.target) {
            Ok(CompareTarget::Version) => key_version.version,
            Ok(CompareTarget::Create) => key_version.create,
            Ok(CompareTarget::Mod) => key_version.main,
            Ok(CompareTarget::Lease) => view.lease(key, key_version)?,
            Ok(CompareTarget::Value) => {
                let value = view.record(key_version)?.value();
                let wanted = match &compare.target_union {
                    Some(TargetUnion::Value(value)) => &value[..],
                    _ => &[],
                };
                if !holds(compare, value[..].cmp(wanted)) {
                    return Ok(false);
                }
                continue;
            }
            // As in etcd, an unknown target compares as equal.
            Err(_) => number(compare),
        };

        if !holds(compare, stored.cmp(&number(compare))) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The number to compare with; 0 if the operand does not belong to the target.
fn number(compare: &pb::Compare) -> i64 {
    match (
        CompareTarget::try_from(compare.target),
        &compare.target_union,
    ) {
        (Ok(CompareTarget::Version), Some(TargetUnion::Version(number)))
        | (Ok(CompareTarget::Create), Some(TargetUnion::CreateRevision(number)))
        | (Ok(CompareTarget::Mod), Some(TargetUnion::ModRevision(number)))
        | (Ok(CompareTarget::Lease), Some(TargetUnion::Lease(number))) => *number,
        _ => 0,
    }
}

/// Whether an ordering satisfies the compare. As in etcd, an unknown result is always satisfied.
fn holds(compare: &pb::Compare, ordering: std::cmp::Ordering) -> bool {
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        Err(_) => true,
    }
}

/// Validates the operations on the chosen path on the state before the transaction.
fn validate(
    view: &ReadView<'_>,
    write_txn: &WriteTxn<'_>,
    request: &pb::TxnRequest,
    path: &TxnPath,
) -> Result<(), Error> {
    let mut nested_paths = path.nested.iter();
    for op in branch(request, path.succeeded) {
        match &op.request {
            Some(Op::RequestRange(range)) => check_range(view, range)?,
            Some(Op::RequestPut(put)) => write_txn.check_put(put)?,
            Some(Op::RequestDeleteRange(_)) => {}
            Some(Op::RequestTxn(nested)) => {
                if let Some(path) = nested_paths.next() {
                    validate(view, write_txn, nested, path)?;
                }
            }
            None => return Err(Error::KeyNotFound),
        }
    }
    Ok(())
}

/// Unlike in a range request outside a transaction, a negative revision is compared with the
/// compacted revision as it is.
fn check_range(view: &ReadView<'_>, range: &pb::RangeRequest) -> Result<(), Error> {
    match range.revision {
        0 => Ok(()),
        revision if revision > view.revision => Err(Error::FutureRevision),
        revision if revision < view.compacted => Err(Error::Compacted),
        _ => Ok(()),
    }
}

fn execute(
    write_txn: &mut WriteTxn<'_>,
    request: &pb::TxnRequest,
    path: &TxnPath,
) -> Result<pb::TxnResponse, ReadError> {
    let mut nested_paths = path.nested.iter();
    let mut responses = Vec::new();
    for op in branch(request, path.succeeded) {
        let answer = match &op.request {
            Some(Op::RequestRange(_)) if !write_txn.is_answered => continue,
            Some(Op::RequestRange(range)) => {
                Answer::ResponseRange(answer_range(&write_txn.view(), range)?)
            }
            Some(Op::RequestPut(put)) => {
                let mut answer = write_txn.put(put)?;
                answer.header = header(write_txn.view().revision);
                Answer::ResponsePut(answer)
            }
            Some(Op::RequestDeleteRange(delete)) => {
                let mut answer = write_txn.delete_range(delete)?;
                answer.header = header(write_txn.view().revision);
                Answer::ResponseDeleteRange(answer)
            }
            Some(Op::RequestTxn(nested)) => {
                let Some(path) = nested_paths.next() else {
                    continue;
                };
                let mut answer = execute(write_txn, nested, path)?;
                answer.header = header(0);
                Answer::ResponseTxn(answer)
            }
            None => continue,
        };
        responses.push(respond(answer));
    }

    Ok(pb::TxnResponse {
        header: None,
        succeeded: path.succeeded,
        responses,
    })
}

fn answer_range(
    view: &ReadView<'_>,
    range: &pb::RangeRequest,
) -> Result<pb::RangeResponse, ReadError> {
    let mut answer = view.range(range)?;
    answer.header = header(view.revision);
    Ok(answer)
}

fn respond(answer: Answer) -> pb::ResponseOp {
    pb::ResponseOp {
        response: Some(answer),
    }
}

/// The header of a response inside a transaction. It contains only the revision.
#[allow(
    clippy::unnecessary_wraps,
    reason = "the field it goes into is an option"
)]
fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader {
        revision,
        ..Default::default()
    })
}
