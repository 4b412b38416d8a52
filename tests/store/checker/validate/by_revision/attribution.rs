//! Attributes each revision to the operation that made it.
//!
//! An acknowledged write made the revision of its response. A write with an unknown outcome made
//! the revision that contains its token. In both cases the revision must be higher than any that
//! was known before the call, and must contain exactly the changes that the operation makes to the
//! previous state.

use super::{Guarantee, Violation, context::Context};
use crate::{
    history::{Args, Change, ChangeKind, Operation, Outcome, Reply},
    validate::{
        model::{self, Mismatch},
        revision_log::format_changes,
    },
};

/// Attributes the acknowledged writes.
pub(super) fn acknowledged_writes(context: &mut Context<'_>) {
    let history = context.history;
    for operation in history.operations() {
        let (Outcome::Ok(answer), Some(revision)) =
            (&operation.outcome, operation.effect_revision())
        else {
            continue;
        };
        if answer.reply.has_changes() {
            attribute_write(context, operation, revision, &answer.reply);
        } else if let Args::LeaseRevoke(lease) = &operation.args {
            attribute_revocation(context, operation, revision, lease.id);
        }
    }
}

fn attribute_write(context: &mut Context<'_>, operation: &Operation, revision: i64, reply: &Reply) {
    if let Some(mut violation) = find_violation(context, operation, revision, Some(reply)) {
        let lost = violation.guarantee == Guarantee::K1;
        violation.ns = operation.return_ns.unwrap_or(operation.call_ns);
        let violation = violation.op(operation.id).revision(revision);
        context.violations.push(violation);
        if lost {
            // The revision contains another operation's changes.
            return;
        }
    }
    context.authors.entry(revision).or_insert(operation.id);
}

/// Why an operation cannot have made a revision; `None` if it can.
fn find_violation(
    context: &Context<'_>,
    operation: &Operation,
    revision: i64,
    reply: Option<&Reply>,
) -> Option<Violation> {
    let violation =
        |guarantee, what: String| Some(Violation::new(guarantee, operation.call_ns, what));
    let Some(entry) = context.log.entry(revision) else {
        return violation(Guarantee::K1, "an acknowledged write is lost".to_owned());
    };

    let before = context.log.at(revision - 1);
    match model::run(&before, revision, &operation.args, reply) {
        Ok(changes)
            if changes.len() == entry.changes.len() && equal_changes(&changes, &entry.changes) => {}
        Ok(changes) => {
            let (guarantee, what) = difference(&changes, &entry.changes);
            return violation(guarantee, what);
        }
        Err(_) if lost(operation, &entry.changes) => {
            return violation(
                Guarantee::K1,
                "an acknowledged write is lost: its revision holds something else".to_owned(),
            );
        }
        Err(Mismatch { guarantee, what }) => return violation(guarantee, what),
    }

    if let Some(other) = context.authors.get(&revision) {
        let what = format!("operation {other} made the same revision");
        return violation(Guarantee::K2, what);
    }

    let floor = context.floor.before(operation.call_ns);
    if revision <= floor {
        let what = format!("took effect before it was called: revision {floor} had been seen");
        return violation(Guarantee::K2, what);
    }
    None
}

fn equal_changes(one: &[Change], other: &[Change]) -> bool {
    one.iter()
        .zip(other)
        .all(|(one, other)| one.kind == other.kind && one.kv == other.kv)
}

/// Whether a revision contains no token of an operation that has one.
fn lost(operation: &Operation, changes: &[Change]) -> bool {
    operation.token.as_ref().is_some_and(|own| {
        !changes
            .iter()
            .any(|change| change.token() == Some(own.as_bytes()))
    })
}

/// Compares the expected and the actual changes of a revision, and returns the guarantee that the
/// difference breaks.
fn difference(expected: &[Change], got: &[Change]) -> (Guarantee, String) {
    let among = |change: &Change, list: &[Change]| {
        list.iter()
            .any(|other| other.kind == change.kind && other.kv == change.kv)
    };
    let known = got.iter().all(|change| among(change, expected));
    let complete = expected.iter().all(|change| among(change, got));
    let tokens = |list: &[Change]| {
        list.iter()
            .filter_map(Change::token)
            .map(<[u8]>::to_vec)
            .collect::<Vec<_>>()
    };

    let (own, there) = (tokens(expected), tokens(got));
    let guarantee = match (known, complete) {
        (true, true) => Guarantee::K4,
        (true, false) => Guarantee::K3,
        _ if !own.is_empty() && !own.iter().any(|token| there.contains(token)) => Guarantee::K1,
        _ if counts_only(expected, got) => Guarantee::K5,
        _ => Guarantee::K2,
    };

    let show = |list: &[Change]| format_changes(&list.iter().collect::<Vec<_>>());
    let what = match guarantee {
        Guarantee::K1 => format!(
            "an acknowledged write is lost: there is {} instead",
            show(got)
        ),
        Guarantee::K5 => format!("counts differ: {got:?} instead of {expected:?}"),
        _ => format!(
            "the revision holds {} instead of {}",
            show(got),
            show(expected)
        ),
    };
    (guarantee, what)
}

/// Whether the changes differ only in revisions and versions.
fn counts_only(expected: &[Change], got: &[Change]) -> bool {
    expected.len() == got.len()
        && expected.iter().zip(got).all(|(one, other)| {
            one.kind == other.kind
                && one.kv.key == other.kv.key
                && (one.kind == ChangeKind::Delete
                    || (one.kv.value == other.kv.value && one.kv.lease == other.kv.lease))
        })
}

/// Attributes a revocation. Its response does not say whether the lease had keys; the revision
/// does.
fn attribute_revocation(
    context: &mut Context<'_>,
    operation: &Operation,
    revision: i64,
    lease: i64,
) {
    let ns = operation.return_ns.unwrap_or(operation.call_ns);
    let floor = context.floor.before(operation.call_ns);
    let deleted = context.log.at(revision - 1).revoked(lease);
    let makes = context.log.entry(revision).is_some_and(|entry| {
        !deleted.is_empty()
            && deleted.len() == entry.changes.len()
            && equal_changes(&deleted, &entry.changes)
    });

    if makes && revision > floor && !context.authors.contains_key(&revision) {
        context.authors.insert(revision, operation.id);
        context.leases.record_end(lease, revision, ns);
        return;
    }

    let left = context.log.at(revision).revoked(lease).len();
    let found = if revision > context.log.last() {
        Some((
            Guarantee::K1,
            "an acknowledged revocation is lost".to_owned(),
        ))
    } else if revision < floor {
        let what = format!("answered from a state before revision {floor}, which had been seen");
        Some((Guarantee::K2, what))
    } else if left > 0 {
        let what = format!("lease {lease:x} was revoked and {left} of its keys are still there");
        Some((Guarantee::L2, what))
    } else {
        None
    };

    if let Some((guarantee, what)) = found {
        let violation = Violation::new(guarantee, ns, what);
        context
            .violations
            .push(violation.op(operation.id).revision(revision));
    }
    context.leases.record_end(lease, revision, ns);
}

/// Attributes writes with an unknown outcome, by their tokens.
pub(super) fn unknown_writes(context: &mut Context<'_>) {
    let history = context.history;
    for operation in history
        .operations()
        .filter(|operation| operation.is_unknown())
    {
        let free = context.written(operation).iter().copied();
        let free: Vec<_> = free
            .filter(|revision| !context.authors.contains_key(revision))
            .collect();

        let mut violations = Vec::new();
        let mut fits = Vec::new();
        for revision in free {
            match find_violation(context, operation, revision, None) {
                None => fits.push(revision),
                Some(violation) => violations.push((revision, violation)),
            }
        }

        for revision in &fits {
            context.authors.insert(*revision, operation.id);
        }

        let found = match (&fits[..], violations.into_iter().next()) {
            ([_, second, ..], _) => {
                let what = "a write of unknown outcome took effect twice";
                let violation = Violation::new(Guarantee::K8, seen(context, *second), what);
                Some(violation.revision(fits[0]).revision(*second))
            }
            ([], Some((revision, violation))) if !made_by_another(context, operation, revision) => {
                context.authors.insert(revision, operation.id);
                Some(violation.revision(revision))
            }
            _ => None,
        };

        context
            .violations
            .extend(found.map(|violation| violation.op(operation.id)));
    }
}

/// Whether another operation made the revision. A put that keeps the value writes the token of an
/// older operation again.
fn made_by_another(context: &Context<'_>, operation: &Operation, revision: i64) -> bool {
    let own = operation.token.as_ref().map(|token| token.as_bytes());
    context.log.entry(revision).is_some_and(|entry| {
        entry
            .changes
            .iter()
            .filter_map(Change::token)
            .any(|token| Some(token) != own)
    })
}

fn seen(context: &Context<'_>, revision: i64) -> u64 {
    context.log.entry(revision).map_or(0, |entry| entry.seen_ns)
}
