//! Compares the final states of the members.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Guarantee, Violation, context::Context};
use crate::{
    history::{Args, FinalState, History, Pair, Record, Reply},
    validate::{interval::Interval, model::State},
};

/// All members must have the same state, which is that of the revision log. Hashes of the same
/// revision must be equal at any time.
pub(super) fn check(context: &mut Context<'_>) {
    let ns = match context.history.records.last() {
        Some(Record::End(end)) => end.ns,
        _ => 0,
    };
    let mut found = Vec::new();
    for last in context.history.final_states() {
        found.extend(check_member(context, last, ns));
    }
    found.extend(hashes(context.history, ns));
    context.violations.extend(found);

    let newest = context
        .history
        .final_states()
        .map(|last| last.revision)
        .max()
        .unwrap_or(0);

    let watching = context
        .watches
        .iter()
        .any(|watch| watch.is_witness() && watch.is_open());
    if newest > context.log.last() && !watching {
        let last = context.log.last();
        context.defects.push(format!(
            "no witness watched from revision {last} to {newest}"
        ));
    }
}

fn check_member(context: &Context<'_>, last: &FinalState, ns: u64) -> Option<Violation> {
    let newest = context.log.last();
    let violation =
        |guarantee, what| Some(Violation::new(guarantee, ns, what).revision(last.revision));
    let who = &last.endpoint;
    if last.revision < newest {
        let what = format!("{who} ended at revision {} of {newest}", last.revision);
        return violation(Guarantee::K1, what);
    }

    if last.revision > newest {
        let what = format!(
            "{who} ended at revision {}, witnesses at {newest}",
            last.revision
        );
        return violation(Guarantee::W4, what);
    }

    let all = Interval::new(&Bytes::from_static(b"\0"), &Bytes::from_static(b"\0"));
    let state = context.log.at(newest);
    let expected = state.range(&all);
    if expected.iter().copied().eq(&last.kvs) {
        return None;
    }

    let by_key = |pairs: Vec<&Pair>| -> BTreeMap<Bytes, Pair> {
        pairs
            .into_iter()
            .map(|pair| (pair.key.clone(), pair.clone()))
            .collect()
    };

    let (expected, got) = (by_key(expected), by_key(last.kvs.iter().collect()));
    let keys = expected.keys().chain(got.keys());
    let different = keys
        .filter(|key| expected.get(*key) != got.get(*key))
        .min()?;
    let what = format!(
        "{who} ended with {:?} instead of {:?}",
        got.get(different),
        expected.get(different)
    );
    violation(Guarantee::H1, what)
}

/// Finds hashes that differ at the same revision and compacted revision.
fn hashes(history: &History, end_ns: u64) -> Vec<Violation> {
    let finals = history.final_states().map(|last| {
        let at = (last.hash_revision, last.compact_revision);
        (end_ns, at, last.hash, last.endpoint.as_str())
    });

    let asked = history.operations().filter_map(|operation| {
        let (Args::Hashkv(_), Reply::Hashkv(hash)) =
            (&operation.args, &operation.response()?.reply)
        else {
            return None;
        };

        let at = (hash.hash_revision, hash.compact_revision);
        let known = hash.hash_revision > 0;
        known.then_some((
            operation.return_ns?,
            at,
            hash.hash,
            operation.endpoint.as_str(),
        ))
    });

    let mut seen: BTreeMap<(i64, i64), (u32, &str)> = BTreeMap::new();
    let mut found = Vec::new();
    for (ns, at, hash, who) in asked.chain(finals) {
        let (first, whose) = *seen.entry(at).or_insert((hash, who));
        if first != hash {
            let what = format!(
                "hash {hash:08x} of {who} and {first:08x} of {whose}, compacted at {}",
                at.1
            );
            found.push(Violation::new(Guarantee::H1, ns, what).revision(at.0));
        }
    }
    found
}
