//! The log of revisions, merged from the events of all witnesses.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    Guarantee, Violation,
    interval::Interval,
    model::{self, OldState, State},
    watch_log::WatchLog,
};
use crate::history::{Change, ChangeKind, Pair};

/// The first revision that contains a change. An empty store is at revision 1.
const FIRST: i64 = 2;

/// The changes of each revision.
pub(super) struct RevisionLog {
    /// From [`FIRST`] on; `None` if no witness received the revision.
    entries: Vec<Option<Entry>>,
    keys: BTreeMap<Bytes, Vec<Version>>,
}

/// The changes of one revision.
pub(super) struct Entry {
    /// The changes, in the order of the request.
    pub(super) changes: Vec<Change>,
    /// Time at which the revision was first received.
    pub(super) seen_ns: u64,
}

struct Version {
    revision: i64,
    pair: Option<Pair>,
}

/// The changes that one or more members sent for a revision. If there are several variants, the
/// members disagree.
struct Variant<'a> {
    changes: Vec<&'a Change>,
    endpoint: &'a str,
    first_ns: u64,
    last_ns: u64,
}

/// Problems found while the log is built.
#[derive(Default)]
pub(super) struct Problems {
    pub(super) violations: Vec<Violation>,
    pub(super) defects: Vec<String>,
}

impl RevisionLog {
    /// Merges the events of all witnesses.
    pub(super) fn new(watches: &[WatchLog<'_>], problems: &mut Problems) -> Self {
        let mut received: BTreeMap<i64, Vec<Variant<'_>>> = BTreeMap::new();
        let witnesses: Vec<_> = watches.iter().filter(|watch| watch.is_witness()).collect();
        if witnesses.is_empty() {
            problems
                .defects
                .push("no witness watched all keys".to_owned());
        }

        for witness in &witnesses {
            group_by_revision(witness, &mut received);
        }

        let last = received.keys().next_back().copied().unwrap_or(FIRST - 1);
        let mut log = Self {
            entries: Vec::new(),
            keys: BTreeMap::new(),
        };
        for revision in FIRST..=last {
            let entry = match received.remove(&revision) {
                Some(variants) => Some(merge(revision, variants, problems)),
                None => {
                    report_missing(revision, &witnesses, problems);
                    None
                }
            };
            log.entries.push(entry);
        }

        log.replay(problems);
        log
    }

    /// The last revision.
    pub(super) fn last(&self) -> i64 {
        FIRST - 1 + self.entries.len() as i64
    }

    /// The changes of a revision.
    pub(super) fn entry(&self, revision: i64) -> Option<&Entry> {
        let at = usize::try_from(revision - FIRST).ok()?;
        self.entries.get(at)?.as_ref()
    }

    /// The known revisions from `first` to `last`.
    pub(super) fn entries(&self, first: i64, last: i64) -> impl Iterator<Item = (i64, &Entry)> {
        (first.max(FIRST)..=last.min(self.last()))
            .filter_map(|revision| Some((revision, self.entry(revision)?)))
    }

    /// The state at a revision.
    pub(super) fn at(&self, revision: i64) -> StateAt<'_> {
        StateAt {
            log: self,
            revision,
        }
    }

    /// Builds the versions of each key, and checks their revisions and version numbers.
    fn replay(&mut self, problems: &mut Problems) {
        let mut keys: BTreeMap<Bytes, Vec<Version>> = BTreeMap::new();
        for (revision, entry) in self.entries(FIRST, self.last()) {
            for change in &entry.changes {
                let versions = keys.entry(change.kv.key.clone()).or_default();
                let prev = versions.last().and_then(|version| version.pair.as_ref());
                if let Some(what) = wrong_counters(revision, change, prev) {
                    let violation = Violation::new(Guarantee::K5, entry.seen_ns, what);
                    problems.violations.push(violation.revision(revision));
                }
                let pair = (change.kind == ChangeKind::Put).then(|| change.kv.clone());
                versions.push(Version { revision, pair });
            }
        }
        self.keys = keys;
    }
}

fn wrong_counters(revision: i64, change: &Change, prev: Option<&Pair>) -> Option<String> {
    let kv = &change.kv;
    let expected = match (change.kind, prev) {
        (ChangeKind::Put, Some(prev)) => (prev.create_revision, revision, prev.version + 1),
        (ChangeKind::Put, None) => (revision, revision, 1),
        (ChangeKind::Delete, Some(_)) => (0, revision, 0),
        (ChangeKind::Delete, None) => {
            return Some(format!("{:?} was deleted, but did not exist", kv.key));
        }
    };

    let got = (kv.create_revision, kv.mod_revision, kv.version);
    (got != expected).then(|| {
        format!(
            "{:?}: create_revision, mod_revision, version are {got:?} instead of {expected:?}",
            kv.key
        )
    })
}

/// Groups the events of a witness by revision. An event that was sent twice counts once here; the
/// check of watches reports it.
fn group_by_revision<'a>(witness: &WatchLog<'a>, received: &mut BTreeMap<i64, Vec<Variant<'a>>>) {
    let mut revisions: BTreeMap<i64, (Vec<&'a Change>, u64)> = BTreeMap::new();
    for (ns, change) in witness.complete_changes() {
        let (changes, _) = revisions
            .entry(change.kv.mod_revision)
            .or_insert((Vec::new(), ns));
        if !changes.iter().any(|other| same(other, change)) {
            changes.push(change);
        }
    }

    for (revision, (changes, ns)) in revisions {
        let variants = received.entry(revision).or_default();
        let equal = variants.iter_mut().find(|other| {
            other.changes.len() == changes.len()
                && other
                    .changes
                    .iter()
                    .zip(&changes)
                    .all(|(one, other)| same(one, other))
        });

        match equal {
            Some(variant) => {
                variant.first_ns = variant.first_ns.min(ns);
                variant.last_ns = variant.last_ns.max(ns);
            }
            None => variants.push(Variant {
                changes,
                endpoint: witness.endpoint,
                first_ns: ns,
                last_ns: ns,
            }),
        }
    }
}

fn same(one: &Change, other: &Change) -> bool {
    one.kind == other.kind && one.kv == other.kv
}

/// Returns the changes of a revision. If members disagree, the changes that were received last
/// count, and those received first are reported.
fn merge(revision: i64, mut variants: Vec<Variant<'_>>, problems: &mut Problems) -> Entry {
    variants.sort_by_key(|variant| variant.last_ns);
    if let [first, .., last] = &variants[..] {
        let guarantee = match first.endpoint == last.endpoint {
            true => Guarantee::K1,
            false => Guarantee::H1,
        };

        let what = format!(
            "{} shows {}, {} shows {}",
            first.endpoint,
            format_changes(&first.changes),
            last.endpoint,
            format_changes(&last.changes),
        );
        let violation = Violation::new(guarantee, last.last_ns, what);
        problems.violations.push(violation.revision(revision));
    }

    let last = variants
        .pop()
        .expect("a revision is in the map only if a witness received it");
    Entry {
        changes: last.changes.into_iter().cloned().collect(),
        seen_ns: last.first_ns,
    }
}

/// Formats changes in a few words.
pub(super) fn format_changes<'a>(changes: impl IntoIterator<Item = &'a &'a Change>) -> String {
    let words = changes.into_iter().map(|change| match change.kind {
        ChangeKind::Put => format!("put {:?} = {:?}", change.kv.key, change.kv.value),
        ChangeKind::Delete => format!("delete {:?}", change.kv.key),
    });
    words.collect::<Vec<_>>().join(", ")
}

/// Reports a revision that no witness received. It is a violation if a witness received a later
/// one, else the history is incomplete.
fn report_missing(revision: i64, witnesses: &[&WatchLog<'_>], problems: &mut Problems) {
    let passed = witnesses
        .iter()
        .find(|witness| witness.has_passed(revision));
    match passed {
        Some(witness) => {
            let what = format!(
                "{} went past a revision that no witness received",
                witness.endpoint
            );
            let violation = Violation::new(Guarantee::K5, witness.end_ns(), what);
            problems.violations.push(violation.revision(revision));
        }
        None => {
            let what = format!("no witness was watching at revision {revision}");
            problems.defects.push(what);
        }
    }
}

/// The state at a revision.
pub(super) struct StateAt<'a> {
    log: &'a RevisionLog,
    revision: i64,
}

impl<'a> StateAt<'a> {
    fn pairs(
        &self,
        interval: &Interval,
        revision: i64,
    ) -> impl Iterator<Item = &'a Pair> + use<'a> {
        let keys = self.log.keys.range::<[u8], _>(interval.bounds());
        keys.filter_map(move |(_, versions)| newest(versions, revision))
    }

    /// The deletions that the end of a lease causes in the next revision.
    pub(super) fn revoked(&self, lease: i64) -> Vec<Change> {
        let all = Interval::new(&Bytes::from_static(b"\0"), &Bytes::from_static(b"\0"));
        model::revoke(self.pairs(&all, self.revision), lease, self.revision + 1)
    }
}

fn newest(versions: &[Version], revision: i64) -> Option<&Pair> {
    let after = versions.partition_point(|version| version.revision <= revision);
    versions[..after].last()?.pair.as_ref()
}

impl State for StateAt<'_> {
    fn get(&self, key: &[u8]) -> Option<&Pair> {
        newest(self.log.keys.get(key)?, self.revision)
    }

    fn range(&self, interval: &Interval) -> Vec<&Pair> {
        self.pairs(interval, self.revision).collect()
    }

    fn old_state(&self, interval: &Interval, revision: i64) -> OldState<'_> {
        match revision <= self.revision {
            true => OldState::Pairs(self.pairs(interval, revision).collect()),
            false => OldState::Future,
        }
    }
}
