//! A model of etcd: the effect of an operation on a state, and whether a response is correct.
//!
//! All conditions of a transaction are evaluated on the state before it, also those of nested
//! transactions. Its operations run in order, and each sees the writes of earlier ones.

use std::{cmp::Ordering, collections::BTreeMap};

use bytes::Bytes;

use super::{Guarantee, interval::Interval};
use crate::history::{
    Args, Change, ChangeKind, Compare, CompareResult, Delete, Get, GetReply, Operand, Pair, Put,
    Reply, SortOrder, SortTarget, Txn, Value,
};

/// The pairs at a revision.
pub(crate) trait State {
    /// The pair of a key.
    fn get(&self, key: &[u8]) -> Option<&Pair>;
    /// The pairs of an interval, by key.
    fn range(&self, interval: &Interval) -> Vec<&Pair>;
    /// The pairs of an interval at an earlier revision, by key.
    fn old_state(&self, interval: &Interval, revision: i64) -> OldState<'_>;
}

/// The state at an earlier revision.
pub(crate) enum OldState<'a> {
    /// The pairs.
    Pairs(Vec<&'a Pair>),
    /// The revision does not exist yet.
    Future,
    /// This state does not keep earlier revisions.
    Untracked,
}

/// Why a response is incorrect.
#[derive(Clone, Debug)]
pub(crate) struct Mismatch {
    /// The guarantee that it breaks.
    pub(crate) guarantee: Guarantee,
    /// A description.
    pub(crate) what: String,
}

/// Runs an operation on a state and returns its changes, which get the revision `revision`. If
/// there is a response, checks it.
pub(crate) fn run(
    state: &impl State,
    revision: i64,
    args: &Args,
    reply: Option<&Reply>,
) -> Result<Vec<Change>, Mismatch> {
    let mut run = Run {
        state,
        revision,
        written: BTreeMap::new(),
        changes: Vec::new(),
        nested: false,
    };
    run.op(args, reply)?;
    Ok(run.changes)
}

/// Returns the deletions that the end of a lease causes, by key.
pub(crate) fn revoke<'a>(
    pairs: impl Iterator<Item = &'a Pair>,
    lease: i64,
    revision: i64,
) -> Vec<Change> {
    let attached = pairs.filter(|pair| pair.lease == lease);
    attached.map(|pair| deletion(pair, revision)).collect()
}

fn deletion(pair: &Pair, revision: i64) -> Change {
    Change {
        kind: ChangeKind::Delete,
        kv: Pair {
            key: pair.key.clone(),
            mod_revision: revision,
            ..Pair::default()
        },
        prev: Some(pair.clone()),
    }
}

struct Run<'a, S> {
    state: &'a S,
    revision: i64,
    written: BTreeMap<Bytes, Option<Pair>>,
    changes: Vec<Change>,
    /// Whether the operation is part of a transaction.
    nested: bool,
}

impl<S: State> Run<'_, S> {
    fn op(&mut self, args: &Args, reply: Option<&Reply>) -> Result<(), Mismatch> {
        match (args, reply) {
            (Args::Get(_), None) => Ok(()),
            (Args::Get(get), Some(Reply::Get(reply))) => self.get(get, reply),
            (Args::Put(put), None) => self.put(put).map(drop),
            (Args::Put(put), Some(Reply::Put(reply))) => {
                let prev = self.put(put)?;
                let expected = prev.filter(|_| put.prev_kv);
                self.same("the previous pair", &expected, &reply.prev)
            }
            (Args::Delete(delete), None) => {
                self.delete(delete);
                Ok(())
            }
            (Args::Delete(delete), Some(Reply::Delete(reply))) => {
                let prevs = self.delete(delete);
                self.same("the number deleted", &(prevs.len() as i64), &reply.deleted)?;
                let expected = if delete.prev_kv { prevs } else { Vec::new() };
                self.same("the previous pairs", &expected, &reply.prevs)
            }
            (Args::Txn(txn), None) => {
                self.nested = true;
                let branch = txn.branch(self.holds(txn));
                branch.iter().try_for_each(|op| self.op(op, None))
            }
            (Args::Txn(txn), Some(Reply::Txn(reply))) => {
                self.nested = true;
                self.same(
                    "whether the compares held",
                    &self.holds(txn),
                    &reply.succeeded,
                )?;

                let branch = txn.branch(reply.succeeded);
                self.same(
                    "the number of responses",
                    &branch.len(),
                    &reply.responses.len(),
                )?;
                let mut both = branch.iter().zip(&reply.responses);
                both.try_for_each(|(op, reply)| self.op(op, Some(reply)))
            }
            (args, _) => Err(Mismatch {
                guarantee: Guarantee::K2,
                what: format!("the response is not one to a {}", args.name()),
            }),
        }
    }

    fn same<T: PartialEq + std::fmt::Debug>(
        &self,
        what: &str,
        expected: &T,
        got: &T,
    ) -> Result<(), Mismatch> {
        if expected == got {
            return Ok(());
        }
        Err(Mismatch {
            guarantee: self.guarantee(),
            what: format!("{what}: {got:?} instead of {expected:?}"),
        })
    }

    fn guarantee(&self) -> Guarantee {
        match self.nested {
            true => Guarantee::K4,
            false => Guarantee::K2,
        }
    }

    fn current(&self, key: &[u8]) -> Option<Pair> {
        match self.written.get(key) {
            Some(written) => written.clone(),
            None => self.state.get(key).cloned(),
        }
    }

    fn current_range(&self, interval: &Interval) -> Vec<Pair> {
        if self.written.is_empty() {
            return self.state.range(interval).into_iter().cloned().collect();
        }
        let pairs = self.state.range(interval).into_iter();
        let mut merged: BTreeMap<_, _> = pairs
            .map(|pair| (pair.key.clone(), Some(pair.clone())))
            .collect();
        let written = self.written.range::<[u8], _>(interval.bounds());
        merged.extend(written.map(|(key, pair)| (key.clone(), pair.clone())));
        merged.into_values().flatten().collect()
    }

    fn put(&mut self, put: &Put) -> Result<Option<Pair>, Mismatch> {
        let prev = self.current(&put.key);
        if prev.is_none() && (put.ignore_value || put.ignore_lease) {
            return Err(Mismatch {
                guarantee: self.guarantee(),
                what: format!(
                    "a put keeps the value or lease of {:?}, which does not exist",
                    put.key
                ),
            });
        }

        let old = prev.clone().unwrap_or_default();
        let pair = Pair {
            key: put.key.clone(),
            value: if put.ignore_value {
                old.value
            } else {
                put.value.clone()
            },
            create_revision: match old.version {
                0 => self.revision,
                _ => old.create_revision,
            },
            mod_revision: self.revision,
            version: old.version + 1,
            lease: if put.ignore_lease {
                old.lease
            } else {
                put.lease
            },
        };

        self.changes.push(Change {
            kind: ChangeKind::Put,
            kv: pair.clone(),
            prev: prev.clone(),
        });
        self.written.insert(put.key.clone(), Some(pair));
        Ok(prev)
    }

    fn delete(&mut self, delete: &Delete) -> Vec<Pair> {
        let prevs = self.current_range(&Interval::new(&delete.key, &delete.range_end));
        for pair in &prevs {
            self.changes.push(deletion(pair, self.revision));
            self.written.insert(pair.key.clone(), None);
        }
        prevs
    }

    fn get(&self, get: &Get, reply: &GetReply) -> Result<(), Mismatch> {
        let interval = Interval::new(&get.key, &get.range_end);
        let (guarantee, pairs) = match get.revision {
            ..=0 if get.serializable && !self.nested => {
                (Guarantee::K6, self.current_range(&interval))
            }
            ..=0 => (self.guarantee(), self.current_range(&interval)),
            revision => match self.state.old_state(&interval, revision) {
                OldState::Pairs(pairs) => (Guarantee::K7, pairs.into_iter().cloned().collect()),
                OldState::Untracked => return Ok(()),
                OldState::Future => {
                    return Err(Mismatch {
                        guarantee: Guarantee::K7,
                        what: format!("data of the future revision {revision}"),
                    });
                }
            },
        };
        ranges(get, pairs, reply).map_err(|what| Mismatch { guarantee, what })
    }

    /// Whether the conditions of a transaction hold in the state before it.
    fn holds(&self, txn: &Txn) -> bool {
        txn.compare.iter().all(|compare| {
            let interval = Interval::new(&compare.key, &compare.range_end);
            let pairs = match interval.single() {
                Some(key) => self.state.get(key).into_iter().collect(),
                None => self.state.range(&interval),
            };
            match pairs.is_empty() {
                true => condition_holds(compare, None),
                false => pairs
                    .iter()
                    .all(|pair| condition_holds(compare, Some(pair))),
            }
        })
    }
}

/// Whether a condition holds for a pair, or for a key that does not exist.
pub(crate) fn condition_holds(compare: &Compare, pair: Option<&Pair>) -> bool {
    let number = |field: fn(&Pair) -> i64| pair.map_or(0, field);
    let ordering = match (&compare.operand, pair) {
        (Operand::Version { version }, _) => number(|pair| pair.version).cmp(version),
        (Operand::Create { create_revision }, _) => {
            number(|pair| pair.create_revision).cmp(create_revision)
        }
        (Operand::Mod { mod_revision }, _) => number(|pair| pair.mod_revision).cmp(mod_revision),
        (Operand::Lease { lease }, _) => number(|pair| pair.lease).cmp(lease),
        (Operand::Value { .. }, None) => return false,
        (Operand::Value { value }, Some(pair)) => order(&pair.value, value),
    };

    match compare.result {
        CompareResult::Equal => ordering == Ordering::Equal,
        CompareResult::NotEqual => ordering != Ordering::Equal,
        CompareResult::Greater => ordering == Ordering::Greater,
        CompareResult::Less => ordering == Ordering::Less,
    }
}

/// Compares values. Of long values only the tokens are known; these differ unless the values are
/// equal.
fn order(one: &Value, other: &Value) -> Ordering {
    if one == other {
        return Ordering::Equal;
    }
    one.bytes().cmp(other.bytes()).then(Ordering::Less)
}

/// Checks the response to a range request. `pairs` are all pairs of its interval, by key.
fn ranges(get: &Get, pairs: Vec<Pair>, got: &GetReply) -> Result<(), String> {
    let count = pairs.len() as i64;
    if got.count != count {
        return Err(format!("count {} instead of {count}", got.count));
    }
    if get.count_only {
        return match got.kvs.is_empty() && !got.more {
            true => Ok(()),
            false => Err("pairs, although only their number was requested".to_owned()),
        };
    }

    let candidates = candidates(get, pairs);
    let more = get.limit > 0 && candidates.len() as i64 > get.limit;
    if got.more != more {
        return Err(format!("more: {} instead of {more}", got.more));
    }

    let expected = match more {
        true => &candidates[..usize::try_from(get.limit).unwrap_or(usize::MAX)],
        false => &candidates[..],
    };
    match expected.len() == got.kvs.len() && equal_pairs(get, expected, &candidates, &got.kvs) {
        true => Ok(()),
        false => Err(format!("{:?} instead of {expected:?}", got.kvs)),
    }
}

/// Filters and sorts the pairs. The response has the first ones, up to the limit.
///
/// If a sort field is given without an order, only the first `limit + 1` pairs by key are sorted.
fn candidates(get: &Get, mut pairs: Vec<Pair>) -> Vec<Pair> {
    pairs.retain(|pair| {
        within(
            pair.mod_revision,
            get.min_mod_revision,
            get.max_mod_revision,
        ) && within(
            pair.create_revision,
            get.min_create_revision,
            get.max_create_revision,
        )
    });

    if get.limit > 0 && get.sort_order == SortOrder::None && unfiltered(get) {
        pairs.truncate(
            usize::try_from(get.limit)
                .unwrap_or(usize::MAX)
                .saturating_add(1),
        );
    }

    pairs.sort_by(|one, other| match get.sort_order {
        SortOrder::None | SortOrder::Ascend => by(get.sort_target, one, other),
        SortOrder::Descend => by(get.sort_target, other, one),
    });
    pairs
}

fn within(number: i64, min: i64, max: i64) -> bool {
    (min == 0 || number >= min) && (max == 0 || number <= max)
}

fn unfiltered(get: &Get) -> bool {
    get.min_mod_revision == 0
        && get.max_mod_revision == 0
        && get.min_create_revision == 0
        && get.max_create_revision == 0
}

fn by(target: SortTarget, one: &Pair, other: &Pair) -> Ordering {
    match target {
        SortTarget::Key => one.key.cmp(&other.key),
        SortTarget::Version => one.version.cmp(&other.version),
        SortTarget::Create => one.create_revision.cmp(&other.create_revision),
        SortTarget::Mod => one.mod_revision.cmp(&other.mod_revision),
        SortTarget::Value => order(&one.value, &other.value),
    }
}

/// Whether two lists are equal except for the order of pairs that the sort considers equal, because
/// etcd's sort is not stable.
///
/// If a limit cuts such a group of equals, any of them may be in the response. So each pair of the
/// response must be one of the `candidates`.
fn equal_pairs(get: &Get, expected: &[Pair], candidates: &[Pair], got: &[Pair]) -> bool {
    if expected
        .iter()
        .zip(got)
        .all(|(one, other)| shows(get, one, other))
    {
        return true;
    }
    if get.sort_target == SortTarget::Key {
        return false;
    }

    let mut keys: Vec<_> = got.iter().map(|pair| &pair.key).collect();
    keys.sort();
    keys.dedup();
    keys.len() == got.len()
        && expected.iter().zip(got).all(|(one, other)| {
            candidates.iter().any(|pair| {
                shows(get, pair, other) && by(get.sort_target, one, pair) == Ordering::Equal
            })
        })
}

/// Whether `got` shows a pair. With `keys_only` a member may omit the lease too.
fn shows(get: &Get, pair: &Pair, got: &Pair) -> bool {
    if !get.keys_only {
        return pair == got;
    }
    let bare = Pair {
        value: Value::default(),
        ..pair.clone()
    };
    bare == *got || Pair { lease: 0, ..bare } == *got
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(key: &'static str, version: i64) -> Pair {
        Pair {
            key: key.into(),
            version,
            ..Pair::default()
        }
    }

    fn check(sort_order: SortOrder, limit: i64, pairs: &[Pair], kvs: Vec<Pair>) -> bool {
        let get = Get {
            limit,
            sort_order,
            sort_target: SortTarget::Version,
            ..Get::default()
        };
        let response = GetReply {
            kvs,
            count: pairs.len() as i64,
            more: true,
        };
        ranges(&get, pairs.to_vec(), &response).is_ok()
    }

    #[test]
    fn limit_selects_any_of_equal_pairs_but_no_other() {
        let pairs = [pair("a", 1), pair("b", 1), pair("c", 2)];
        let is_correct = |pair: Pair| check(SortOrder::Ascend, 1, &pairs, vec![pair]);
        assert!(is_correct(pair("a", 1)) && is_correct(pair("b", 1)));
        assert!(!is_correct(pair("c", 2)) && !is_correct(pair("d", 1)));
    }

    #[test]
    fn without_an_order_one_pair_more_than_the_limit_is_sorted() {
        let pairs = [pair("a", 4), pair("b", 3), pair("c", 2), pair("d", 1)];
        let is_correct = |kvs: Vec<Pair>| check(SortOrder::None, 2, &pairs, kvs);
        assert!(is_correct(vec![pair("c", 2), pair("b", 3)]));
        assert!(!is_correct(vec![pair("b", 3), pair("a", 4)]));
    }
}
