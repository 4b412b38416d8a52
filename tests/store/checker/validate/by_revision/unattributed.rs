//! Attributes the revisions that contain no known token.
//!
//! Such a revision is the end of a lease, or the effect of an operation without a token whose
//! outcome is unknown: a delete or a revocation. Each operation can explain one revision, so this
//! is a bipartite matching. It is small, since operations without a token are rare.

use std::collections::BTreeSet;

use super::{Guarantee, Violation, context::Context};
use crate::{
    history::{Args, Change, ChangeKind, LeaseId, Operation},
    validate::{
        model,
        revision_log::{Entry, format_changes},
    },
};

/// Attributes every revision that has no operation yet, or reports a violation.
pub(super) fn attribute(context: &mut Context<'_>) {
    let history = context.history;
    // An operation that has made a revision cannot have made another one.
    let attributed: BTreeSet<u64> = context.authors.values().copied().collect();
    let candidates: Vec<_> = history
        .operations()
        .filter(|operation| operation.is_unknown() && writes_without_token(operation))
        .filter(|operation| !attributed.contains(&operation.id))
        .collect();

    let free = |context: &Context<'_>| -> Vec<i64> {
        let entries = context.log.entries(0, context.log.last());
        entries
            .map(|(revision, _)| revision)
            .filter(|revision| !context.authors.contains_key(revision))
            .collect()
    };

    let mut open = Vec::new();
    for revision in free(context) {
        match expired(context, revision) {
            Some((lease, known_ns, None)) => {
                // A delete of the lease's last keys looks like its end, but leaves it alive.
                let may_be_delete = candidates.iter().any(|operation| {
                    !matches!(operation.args, Args::LeaseRevoke(_))
                        && explains(context, operation, revision)
                });
                if !may_be_delete {
                    context.leases.record_end(lease, revision, known_ns);
                }
            }
            Some((_, _, Some(_))) | None => open.push(revision),
        }
    }

    let eligible: Vec<Vec<usize>> = open
        .iter()
        .map(|revision| {
            let fits = |at: &usize| explains(context, candidates[*at], *revision);
            (0..candidates.len()).filter(fits).collect()
        })
        .collect();

    let authors = matching(&eligible, candidates.len());
    for (revision, author) in open.into_iter().zip(authors) {
        match author {
            Some(at) => {
                context.authors.insert(revision, candidates[at].id);
                if let Args::LeaseRevoke(LeaseId { id }) = candidates[at].args {
                    let ns = context.log.entry(revision).map_or(0, |entry| entry.seen_ns);
                    context.leases.record_end(id, revision, ns);
                }
            }
            None => {
                let violation = unattributed_violation(context, revision);
                context.violations.push(violation);
            }
        }
    }
}

/// Whether an operation can change something without writing a token.
fn writes_without_token(operation: &Operation) -> bool {
    operation.args.can_write() && (operation.token.is_none() || may_omit_token(&operation.args))
}

/// Whether an operation, or one branch of a transaction, can change something without writing a
/// token, even if the operation has one.
fn may_omit_token(args: &Args) -> bool {
    match args {
        Args::Txn(txn) => [&txn.success, &txn.failure].into_iter().any(|branch| {
            branch.iter().any(may_omit_token)
                || (branch.iter().any(Args::can_write)
                    && !branch
                        .iter()
                        .any(|op| matches!(op, Args::Put(put) if !put.ignore_value)))
        }),
        Args::Put(put) => put.ignore_value,
        Args::Delete(_) | Args::LeaseRevoke(_) => true,
        _ => false,
    }
}

/// Whether an operation can have made a revision.
fn explains(context: &Context<'_>, operation: &Operation, revision: i64) -> bool {
    let Some(entry) = context.log.entry(revision) else {
        return false;
    };
    let before = context.log.at(revision - 1);
    let changes = match &operation.args {
        Args::LeaseRevoke(LeaseId { id }) => before.revoked(*id),
        args => match model::run(&before, revision, args, None) {
            Ok(changes) => changes,
            Err(_) => return false,
        },
    };
    equal(&changes, entry) && revision > context.floor.before(operation.call_ns)
}

fn equal(changes: &[Change], entry: &Entry) -> bool {
    changes.len() == entry.changes.len()
        && changes
            .iter()
            .zip(&entry.changes)
            .all(|(one, other)| one.kind == other.kind && one.kv == other.kv)
}

/// If a revision is the end of a lease: the lease, the time at which its end was known, and the
/// call of a renewal that should have kept it alive, if there is one.
fn expired(context: &Context<'_>, revision: i64) -> Option<(i64, u64, Option<u64>)> {
    let entry = context.log.entry(revision)?;
    let lease = lease_of(context, entry, revision)?;
    if !equal(&context.log.at(revision - 1).revoked(lease), entry) {
        return None;
    }
    let known_ns = context.floor.first_seen(revision).unwrap_or(entry.seen_ns);
    let known_ns = known_ns.min(entry.seen_ns);
    Some((
        lease,
        known_ns,
        context.leases.active_renewal(lease, known_ns),
    ))
}

/// The lease that all keys deleted by a revision were attached to.
fn lease_of(context: &Context<'_>, entry: &Entry, revision: i64) -> Option<i64> {
    let before = context.log.at(revision - 1);
    let mut leases = entry.changes.iter().map(|change| match change.kind {
        ChangeKind::Delete => model::State::get(&before, &change.kv.key).map(|pair| pair.lease),
        ChangeKind::Put => None,
    });
    let first = leases.next()??;
    (first != 0 && leases.all(|lease| lease == Some(first))).then_some(first)
}

/// Returns an operation for as many revisions as possible: a maximum matching, by augmenting paths.
fn matching(eligible: &[Vec<usize>], operations: usize) -> Vec<Option<usize>> {
    let mut taken: Vec<Option<usize>> = vec![None; operations];
    for revision in 0..eligible.len() {
        let mut tried = vec![false; operations];
        augment(revision, eligible, &mut taken, &mut tried);
    }
    let mut authors = vec![None; eligible.len()];
    for (operation, revision) in taken.into_iter().enumerate() {
        if let Some(revision) = revision {
            authors[revision] = Some(operation);
        }
    }
    authors
}

fn augment(
    revision: usize,
    eligible: &[Vec<usize>],
    taken: &mut [Option<usize>],
    tried: &mut [bool],
) -> bool {
    for &operation in &eligible[revision] {
        if std::mem::replace(&mut tried[operation], true) {
            continue;
        }
        let free = match taken[operation] {
            None => true,
            Some(other) => augment(other, eligible, taken, tried),
        };
        if free {
            taken[operation] = Some(revision);
            return true;
        }
    }
    false
}

/// Describes the violation of a revision that cannot be attributed.
fn unattributed_violation(context: &Context<'_>, revision: i64) -> Violation {
    let entry = context
        .log
        .entry(revision)
        .expect("only revisions that were seen are open");
    let show = format_changes(&entry.changes.iter().collect::<Vec<_>>());
    let violation = |guarantee, what: String| {
        Violation::new(guarantee, entry.seen_ns, format!("{what}: {show}")).revision(revision)
    };
    if let Some((lease, _, Some(renewed_ns))) = expired(context, revision) {
        let what = format!("lease {lease:x} ended too early, it was renewed at {renewed_ns} ns");
        return violation(Guarantee::L1, what);
    }

    if let Some(lease) = lease_of(context, entry, revision) {
        let all = context.log.at(revision - 1).revoked(lease).len();
        if all > entry.changes.len() {
            let what = format!("only some of the {all} keys of lease {lease:x} went with it");
            return violation(Guarantee::L2, what);
        }
    }

    match author_of_token(context, entry) {
        Some(operation) if operation.failure().is_some() => {
            violation(Guarantee::K9, "a rejected operation took effect".to_owned()).op(operation.id)
        }
        Some(operation) if context.authors.values().any(|id| *id == operation.id) => {
            violation(Guarantee::K8, "a write took effect twice".to_owned()).op(operation.id)
        }
        Some(operation) => violation(
            Guarantee::K2,
            "a write took effect although its response says otherwise".to_owned(),
        )
        .op(operation.id),
        None => violation(Guarantee::K2, "no operation wrote this".to_owned()),
    }
}

fn author_of_token<'a>(context: &Context<'a>, entry: &Entry) -> Option<&'a Operation> {
    let tokens: Vec<_> = entry.changes.iter().filter_map(Change::token).collect();
    let history = context.history;
    history.operations().find(|operation| {
        let own = operation.token.as_ref().map(|token| token.as_bytes());
        own.is_some_and(|own| tokens.contains(&own))
    })
}
