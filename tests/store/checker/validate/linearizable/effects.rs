//! The operations that the search orders.
//!
//! Operations that may or may not have taken effect, at any time, would double the work of the
//! search each. So the witnesses decide: a write with an unknown outcome took effect if a witness
//! received its token, at the latest when the witness received it. Otherwise the write is omitted.
//! Keys that were deleted without an acknowledged operation (by the end of a lease, or by a delete
//! with an unknown outcome) were deleted at the latest when a witness received the deletion.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;

use crate::{
    history::{Args, Change, ChangeKind, History, Operation, Response},
    validate::{model::State, revision_log::RevisionLog},
};

/// An effect on the store.
pub(super) enum EffectKind<'a> {
    /// An acknowledged operation, with the revision of its response.
    Answered {
        args: &'a Args,
        answer: &'a Response,
        revision: i64,
    },
    /// A write without a response, whose changes a witness received.
    Received {
        args: &'a Args,
        changes: &'a [Change],
        revision: i64,
    },
    /// Deletions that no acknowledged operation made.
    Deleted {
        changes: &'a [Change],
        revision: i64,
    },
}

/// An effect that took place between two times.
pub(super) struct Effect<'a> {
    pub(super) id: u64,
    pub(super) call_ns: u64,
    pub(super) return_ns: u64,
    pub(super) kind: EffectKind<'a>,
}

/// Returns all effects on pairs.
pub(super) fn effects<'a>(history: &'a History, log: &'a RevisionLog) -> Vec<Effect<'a>> {
    let mut effects = Vec::new();
    let mut authors: BTreeSet<i64> = BTreeSet::new();
    for operation in history.operations() {
        let Some((answer, revision)) = operation.response().zip(operation.effect_revision()) else {
            continue;
        };
        if let Some(end) = operation.return_ns.filter(|_| is_searched(operation)) {
            if answer.reply.has_changes() {
                authors.insert(revision);
            }

            effects.push(Effect {
                id: operation.id,
                call_ns: operation.call_ns,
                return_ns: end,
                kind: EffectKind::Answered {
                    args: &operation.args,
                    answer,
                    revision,
                },
            });
        }
    }

    let unknown: HashMap<&[u8], &Operation> = history
        .operations()
        .filter(|operation| operation.is_unknown())
        .filter_map(|operation| Some((operation.token.as_ref()?.as_bytes(), operation)))
        .collect();

    let free = log
        .entries(0, log.last())
        .filter(|(revision, _)| !authors.contains(revision));
    for (revision, entry) in free {
        let before = log.at(revision - 1);
        // A put that keeps the value writes the token of an older operation again.
        let kept = |change: &&Change| {
            before
                .get(&change.kv.key)
                .is_some_and(|pair| pair.value == change.kv.value)
        };
        let fresh = entry.changes.iter().filter(|change| !kept(change));
        let author = fresh
            .filter_map(Change::token)
            .find_map(|token| unknown.get(token));

        let changes = &entry.changes[..];
        let gone = changes
            .iter()
            .all(|change| change.kind == ChangeKind::Delete);
        let (id, call_ns, kind) = match author {
            Some(operation) => {
                let args = &operation.args;
                let kind = EffectKind::Received {
                    args,
                    changes,
                    revision,
                };
                (operation.id, operation.call_ns, kind)
            }
            None if gone => (0, 0, EffectKind::Deleted { changes, revision }),
            // No operation wrote this. If an operation reads it, the search fails.
            None => continue,
        };

        effects.push(Effect {
            id,
            call_ns,
            return_ns: entry.seen_ns,
            kind,
        });
    }
    effects
}

/// Whether an acknowledged operation is part of the search: only those on the current state.
fn is_searched(operation: &Operation) -> bool {
    match &operation.args {
        Args::Get(get) => !get.serializable && get.revision <= 0,
        Args::Txn(_) => !operation.args.is_serializable(),
        Args::Put(_) | Args::Delete(_) => true,
        // The deletions of a revocation are taken from the log.
        _ => false,
    }
}

/// All keys of a history, numbered.
pub(super) fn keys(history: &History, log: &RevisionLog) -> BTreeMap<Bytes, usize> {
    let mut keys = BTreeSet::new();
    for (_, entry) in log.entries(0, log.last()) {
        keys.extend(entry.changes.iter().map(|change| change.kv.key.clone()));
    }
    for operation in history.operations() {
        collect_keys(&operation.args, &mut keys);
    }
    keys.into_iter().zip(0..).collect()
}

fn collect_keys(args: &Args, keys: &mut BTreeSet<Bytes>) {
    match args {
        Args::Get(get) if get.range_end.is_empty() => {
            keys.insert(get.key.clone());
        }
        Args::Put(put) => {
            keys.insert(put.key.clone());
        }
        Args::Txn(txn) => txn.ops().for_each(|op| collect_keys(op, keys)),
        _ => {}
    }
}
