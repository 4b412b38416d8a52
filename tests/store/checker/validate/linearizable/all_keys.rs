//! Models the whole store, with the revision as part of the state.
//!
//! This finds violations that no single key shows, such as transactions that are not atomic, or
//! ranges that mix two states. The search is fast because only the operation that makes the next
//! revision is legal.

use bytes::Bytes;
use imbl::OrdMap;

use super::{
    super::{
        interval::Interval,
        model::{self, OldState, State},
    },
    effects::{Effect, EffectKind},
    search::{Call, Model},
};
use crate::history::{Args, Change, ChangeKind, Pair, Reply};

/// An operation on the store.
pub(super) struct Op<'a> {
    revision: i64,
    changes: bool,
    action: Action<'a>,
}

enum Action<'a> {
    Runs(&'a Args, Option<&'a Reply>),
    Deletes(&'a [Change]),
}

/// All pairs, at a revision.
#[derive(Clone)]
pub(super) struct StoreState {
    revision: i64,
    pairs: OrdMap<Bytes, Pair>,
}

impl std::hash::Hash for StoreState {
    /// The hash of the revision is enough, since each revision is made by one operation: the same
    /// calls in another order lead to the same state.
    fn hash<H: std::hash::Hasher>(&self, hasher: &mut H) {
        self.revision.hash(hasher);
    }
}

impl StoreState {
    /// An empty store.
    pub(super) fn empty() -> Self {
        Self {
            revision: 1,
            pairs: OrdMap::new(),
        }
    }
}

impl State for StoreState {
    fn get(&self, key: &[u8]) -> Option<&Pair> {
        self.pairs.get(key)
    }

    fn range(&self, interval: &Interval) -> Vec<&Pair> {
        self.pairs
            .range::<_, [u8]>(interval.bounds())
            .map(|(_, pair)| pair)
            .collect()
    }

    fn old_state(&self, _: &Interval, revision: i64) -> OldState<'_> {
        match revision <= self.revision {
            true => OldState::Untracked,
            false => OldState::Future,
        }
    }
}

/// The model of the whole store.
pub(super) struct Store<'a>(pub(super) std::marker::PhantomData<&'a ()>);

impl<'a> Model for Store<'a> {
    type State = StoreState;
    type Op = Op<'a>;

    fn step(&self, state: &StoreState, op: &Op<'a>) -> Option<StoreState> {
        let fits = match op.changes {
            true => op.revision == state.revision + 1,
            false => op.revision == state.revision,
        };
        if !fits {
            return None;
        }

        let ran;
        let changes = match &op.action {
            Action::Runs(args, reply) => {
                ran = model::run(state, state.revision + 1, args, *reply).ok()?;
                &ran[..]
            }
            Action::Deletes(changes) => {
                let there = |change: &Change| state.pairs.contains_key(&change.kv.key);
                changes.iter().all(there).then_some(*changes)?
            }
        };

        if changes.is_empty() == op.changes {
            return None;
        }

        let mut after = state.clone();
        after.revision = op.revision;
        for change in changes {
            match change.kind {
                ChangeKind::Put => after.pairs.insert(change.kv.key.clone(), change.kv.clone()),
                ChangeKind::Delete => after.pairs.remove(&change.kv.key),
            };
        }
        Some(after)
    }

    fn is_neutral(&self, state: &StoreState, op: &Op<'a>) -> bool {
        !op.changes && self.step(state, op).is_some()
    }
}

/// Returns the calls on the store.
pub(super) fn calls<'a>(effects: &[Effect<'a>]) -> Vec<Call<Op<'a>>> {
    let call = |effect: &Effect<'a>| Call {
        id: effect.id,
        call_ns: effect.call_ns,
        return_ns: effect.return_ns,
        op: match effect.kind {
            EffectKind::Answered {
                args,
                answer,
                revision,
            } => Op {
                revision,
                changes: answer.reply.has_changes(),
                action: Action::Runs(args, Some(&answer.reply)),
            },
            EffectKind::Received { args, revision, .. } => Op {
                revision,
                changes: true,
                action: Action::Runs(args, None),
            },
            EffectKind::Deleted { changes, revision } => Op {
                revision,
                changes: true,
                action: Action::Deletes(changes),
            },
        },
    };
    effects.iter().map(call).collect()
}
