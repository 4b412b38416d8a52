//! Models each key by itself, as a register without revisions.
//!
//! An operation on several keys is split into one call per key, with what its response says about
//! that key.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    super::{interval::Interval, model},
    effects::{Effect, EffectKind},
    search::{Call, Model},
};
use crate::history::{
    Args, Change, ChangeKind, Compare, Delete, Get, Pair, Put, Reply, SortOrder, SortTarget, Txn,
};

/// What an operation does to a key, and what its response says about the key.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// A condition on the state before the operation held, or did not.
    Compares(Compare, bool),
    /// The response showed this pair, or its absence.
    Reads(Option<Pair>),
    /// The response showed only whether the key exists.
    Exists(bool),
    /// The key was written, in this revision.
    Puts(Put, i64),
    /// The key was deleted, if it existed.
    Deletes,
}

/// The model of a single key.
pub(super) struct Key;

impl Model for Key {
    type State = Option<HashedPair>;
    type Op = Vec<Step>;

    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State> {
        let before = state.as_ref().map(|hashed| &hashed.0);
        let mut now = before.cloned();
        for step in op {
            match step {
                Step::Compares(compare, holds) => {
                    if model::condition_holds(compare, before) != *holds {
                        return None;
                    }
                }
                Step::Reads(pair) if *pair != now => return None,
                Step::Exists(exists) if *exists != now.is_some() => return None,
                Step::Reads(_) | Step::Exists(_) => {}
                Step::Puts(put, revision) => now = Some(written(put, *revision, now)?),
                Step::Deletes => now = None,
            }
        }
        Some(now.map(HashedPair))
    }

    fn is_neutral(&self, state: &Self::State, op: &Self::Op) -> bool {
        let pair = state.as_ref().map(|hashed| &hashed.0);
        op.iter().all(|step| match step {
            Step::Compares(compare, holds) => model::condition_holds(compare, pair) == *holds,
            Step::Reads(seen) => seen.as_ref() == pair,
            Step::Exists(exists) => *exists == pair.is_some(),
            Step::Puts(..) | Step::Deletes => false,
        })
    }
}

/// A pair that is hashed by its value and revisions.
#[derive(Clone)]
pub(super) struct HashedPair(Pair);

impl std::hash::Hash for HashedPair {
    fn hash<H: std::hash::Hasher>(&self, hasher: &mut H) {
        let Pair {
            value,
            create_revision,
            mod_revision,
            version,
            lease,
            ..
        } = &self.0;
        (value.bytes(), create_revision, mod_revision, version, lease).hash(hasher);
    }
}

fn written(put: &Put, revision: i64, old: Option<Pair>) -> Option<Pair> {
    if old.is_none() && (put.ignore_value || put.ignore_lease) {
        return None;
    }

    let old = old.unwrap_or_default();
    Some(Pair {
        key: put.key.clone(),
        value: if put.ignore_value {
            old.value
        } else {
            put.value.clone()
        },
        create_revision: if old.version == 0 {
            revision
        } else {
            old.create_revision
        },
        mod_revision: revision,
        version: old.version + 1,
        lease: if put.ignore_lease {
            old.lease
        } else {
            put.lease
        },
    })
}

/// Returns the calls on each key.
pub(super) fn calls(
    effects: &[Effect<'_>],
    keys: &BTreeMap<Bytes, usize>,
) -> Vec<Vec<Call<Vec<Step>>>> {
    let mut calls: Vec<Vec<Call<Vec<Step>>>> = keys.iter().map(|_| Vec::new()).collect();
    for effect in effects {
        let mut key_steps = KeySteps {
            keys,
            steps: BTreeMap::new(),
        };
        match &effect.kind {
            EffectKind::Answered {
                args,
                answer,
                revision,
            } => key_steps.add_response(args, &answer.reply, *revision),
            EffectKind::Received {
                changes, revision, ..
            }
            | EffectKind::Deleted { changes, revision } => {
                key_steps.add_changes(changes, *revision)
            }
        }

        for (key, op) in key_steps.steps {
            calls[key].push(Call {
                id: effect.id,
                call_ns: effect.call_ns,
                return_ns: effect.return_ns,
                op,
            });
        }
    }
    calls
}

/// Collects what an operation says about each key.
struct KeySteps<'a> {
    keys: &'a BTreeMap<Bytes, usize>,
    steps: BTreeMap<usize, Vec<Step>>,
}

impl KeySteps<'_> {
    fn add(&mut self, key: &Bytes, step: Step) {
        if let Some(key) = self.keys.get(key) {
            self.steps.entry(*key).or_default().push(step);
        }
    }

    fn add_changes(&mut self, changes: &[Change], revision: i64) {
        for change in changes {
            let kv = &change.kv;
            let step = match change.kind {
                ChangeKind::Delete => {
                    self.add(&kv.key, Step::Exists(true));
                    Step::Deletes
                }
                ChangeKind::Put => {
                    let put = Put {
                        key: kv.key.clone(),
                        value: kv.value.clone(),
                        lease: kv.lease,
                        ..Put::default()
                    };
                    Step::Puts(put, revision)
                }
            };
            self.add(&kv.key, step);
        }
    }

    fn add_response(&mut self, args: &Args, reply: &Reply, revision: i64) {
        if let (Args::Txn(txn), reply) = (args, reply) {
            self.add_conditions(txn, reply);
        }
        self.add_operation(args, reply, revision);
    }

    /// Adds the conditions, which refer to the state before the transaction, also those of nested
    /// transactions in the branch that ran.
    fn add_conditions(&mut self, txn: &Txn, reply: &Reply) {
        let Reply::Txn(reply) = reply else {
            return;
        };

        // If one of several conditions failed, it is unknown which.
        if reply.succeeded || txn.compare.len() == 1 {
            for compare in txn
                .compare
                .iter()
                .filter(|compare| compare.range_end.is_empty())
            {
                self.add(
                    &compare.key,
                    Step::Compares(compare.clone(), reply.succeeded),
                );
            }
        }

        for (op, reply) in txn.branch(reply.succeeded).iter().zip(&reply.responses) {
            if let Args::Txn(inner) = op {
                self.add_conditions(inner, reply);
            }
        }
    }

    fn add_operation(&mut self, args: &Args, reply: &Reply, revision: i64) {
        match (args, reply) {
            (Args::Get(get), Reply::Get(reply)) if complete(get) => {
                self.range(&Interval::new(&get.key, &get.range_end), &reply.kvs);
            }
            (Args::Put(put), Reply::Put(reply)) => {
                if put.prev_kv {
                    self.add(&put.key, Step::Reads(reply.prev.clone()));
                }
                self.add(&put.key, Step::Puts(put.clone(), revision));
            }
            (Args::Delete(delete), Reply::Delete(reply)) => {
                self.delete(delete, reply.deleted, &reply.prevs);
            }
            (Args::Txn(txn), Reply::Txn(reply)) => {
                for (op, reply) in txn.branch(reply.succeeded).iter().zip(&reply.responses) {
                    self.add_operation(op, reply, revision);
                }
            }
            _ => {}
        }
    }

    fn range(&mut self, interval: &Interval, pairs: &[Pair]) {
        let keys = self.keys.range::<[u8], _>(interval.bounds());
        for (key, _) in keys {
            let pair = pairs.iter().find(|pair| pair.key == *key);
            self.add(key, Step::Reads(pair.cloned()));
        }
    }

    fn delete(&mut self, delete: &Delete, deleted: i64, prevs: &[Pair]) {
        let interval = Interval::new(&delete.key, &delete.range_end);
        if delete.prev_kv {
            self.range(&interval, prevs);
        } else if let Some(key) = interval.single() {
            self.add(key, Step::Exists(deleted > 0));
        }
        for (key, _) in self.keys.range::<[u8], _>(interval.bounds()) {
            self.add(key, Step::Deletes);
        }
    }
}

/// Whether a read shows all current pairs of its interval.
fn complete(get: &Get) -> bool {
    *get == Get {
        key: get.key.clone(),
        range_end: get.range_end.clone(),
        sort_order: SortOrder::None,
        sort_target: SortTarget::Key,
        ..Get::default()
    }
}
