//! Checks the delay of watch events.
//!
//! A member that has returned a revision in a read or on a watch has applied it. From then on it
//! can send the events of that revision to all its watches, whatever the state of the other members
//! and of the network. So the delay is measured from that time, or from the creation of the watch
//! if that was later. It applies only to the process that returned the revision, and starts anew
//! when a fault of this member ends.
//!
//! An event that is never sent counts as delayed until the watch ends. [`super::watches`] does not
//! report it if the watch was closed, because it checks only what a closed watch did receive.

use std::collections::{BTreeMap, HashMap};

use super::{Guarantee, Violation, context::Context, watches::wants};
use crate::{
    history::{Args, History, Phase, ProcessEvent, Record},
    validate::watch_log::{Message, WatchLog},
};

/// The key in [`Meta::settings`](crate::history::Meta::settings) with the maximum delay in
/// milliseconds. Without it delays are not checked.
const LATE_MS: &str = "watch_late_ms";

const NS_PER_MS: u64 = 1_000_000;

/// Checks the delay of each response with events. Returns all delays in nanoseconds, in ascending
/// order.
pub(super) fn check(context: &mut Context<'_>) -> Vec<u64> {
    let setting = context
        .history
        .meta()
        .and_then(|meta| meta.settings.get(LATE_MS));
    let Some(bound_ms) = setting.and_then(|json| json.as_u64()) else {
        return Vec::new();
    };

    let members = members(context);
    let mut delay_check = DelayCheck {
        context,
        bound: bound_ms * NS_PER_MS,
        run_end_ns: last_record_ns(context.history),
        delays: Vec::new(),
        found: Vec::new(),
    };
    for watch in &context.watches {
        if let Some(member) = members.get(watch.endpoint) {
            delay_check.watch(watch, member);
        }
    }

    let DelayCheck {
        mut delays, found, ..
    } = delay_check;
    context.violations.extend(found);
    delays.sort_unstable();
    delays
}

/// The processes and faults of a member.
#[derive(Default)]
struct Member {
    /// Start times of its processes.
    starts: Vec<u64>,
    /// For each process, the revisions that it returned and when, both ascending.
    shown: Vec<Vec<(i64, u64)>>,
    /// (start, end) of its faults, by start.
    faults: Vec<(u64, u64)>,
}

impl Member {
    /// The index of the process that ran at a time.
    fn process(&self, ns: u64) -> usize {
        self.starts.partition_point(|start| *start <= ns)
    }

    /// The time at which a process had returned this revision or a higher one.
    fn shown(&self, process: usize, revision: i64) -> Option<u64> {
        let shown = self.shown.get(process)?;
        let at = shown.partition_point(|(other, _)| *other < revision);
        shown.get(at).map(|(_, ns)| *ns)
    }

    /// The first time not before `from` after which no fault starts for the duration `bound`.
    fn healthy_from(&self, from: u64, bound: u64) -> u64 {
        let mut healthy = from;
        for (begin, end) in &self.faults {
            if *begin <= healthy.saturating_add(bound) {
                healthy = healthy.max(*end);
            }
        }
        healthy
    }
}

/// All members, by address.
fn members<'a>(context: &Context<'a>) -> HashMap<&'a str, Member> {
    let history = context.history;
    let listed = history.meta().map_or(&[][..], |meta| &meta.members);
    let listed = listed
        .iter()
        .map(|member| (member.endpoint.as_str(), member.name.as_str()));

    // In a simulation, the address of a member is its name.
    let named = history
        .processes()
        .map(|process| (process.name.as_str(), process.name.as_str()));
    let names: BTreeMap<&str, &str> = listed.chain(named).collect();
    let mut members: HashMap<&str, Member> = names
        .into_iter()
        .map(|(endpoint, name)| (endpoint, read_member(history, name)))
        .collect();

    for (endpoint, (call, end), revision) in sightings(context) {
        let Some(member) = members.get_mut(endpoint) else {
            continue;
        };
        let process = member.process(call);
        if process == member.process(end) {
            member.shown[process].push((revision, end));
        }
    }

    for shown in members.values_mut().flat_map(|member| &mut member.shown) {
        shown.sort_unstable_by_key(|(_, ns)| *ns);
        let mut highest = 0;
        shown.retain(|(revision, _)| {
            let rises = *revision > highest;
            highest = highest.max(*revision);
            rises
        });
    }
    members
}

/// Reads the processes and faults of a member.
fn read_member(history: &History, name: &str) -> Member {
    let begins = history
        .processes()
        .filter(|process| process.name == name && process.event == ProcessEvent::Start);
    let mut starts: Vec<u64> = begins.map(|process| process.ns).collect();
    starts.sort_unstable();
    Member {
        shown: vec![Vec::new(); starts.len() + 1],
        starts,
        faults: faults(history, name),
    }
}

/// Reads the faults of a member. Overlapping faults of the same name are merged.
fn faults(history: &History, name: &str) -> Vec<(u64, u64)> {
    let mut open: HashMap<&str, (u64, usize)> = HashMap::new();
    let mut faults = Vec::new();
    for fault in history.faults() {
        // A fault without targets affects all members.
        if !fault.targets.is_empty() && fault.targets.iter().all(|target| target != name) {
            continue;
        }

        let (begin, count) = open.entry(&fault.name).or_insert((fault.ns, 0));
        match fault.phase {
            Phase::Start => *count += 1,
            Phase::End => *count = count.saturating_sub(1),
        }
        if *count == 0 {
            faults.push((*begin, fault.ns));
            open.remove(fault.name.as_str());
        }
    }

    faults.extend(open.into_values().map(|(begin, _)| (begin, u64::MAX)));
    faults.sort_unstable();
    faults
}

/// An address, the time from call to return, and a revision that was returned.
type Sighting<'a> = (&'a str, (u64, u64), i64);

/// The revisions that members returned. Responses to writes are not used: they may come from
/// another member, and do not show what this one has applied.
fn sightings<'a>(context: &Context<'a>) -> impl Iterator<Item = Sighting<'a>> {
    let reads = context.history.operations().filter_map(|operation| {
        let Args::Get(_) = operation.args else {
            return None;
        };
        let revision = operation.response()?.header.revision?;
        let time = (operation.call_ns, operation.return_ns?);
        Some((operation.endpoint.as_str(), time, revision))
    });

    let events = context.watches.iter().flat_map(|watch| {
        let endpoint = watch.endpoint;
        watch.changes().map(move |(ns, change)| {
            let time = (watch.create_ns, ns);
            (endpoint, time, change.kv.mod_revision)
        })
    });
    reads.chain(events)
}

/// The time of the last record.
fn last_record_ns(history: &History) -> u64 {
    match history.records.last() {
        Some(Record::End(end)) => end.ns,
        _ => 0,
    }
}

struct DelayCheck<'a> {
    context: &'a Context<'a>,
    bound: u64,
    run_end_ns: u64,
    delays: Vec<u64>,
    found: Vec<Violation>,
}

impl DelayCheck<'_> {
    fn watch(&mut self, watch: &WatchLog<'_>, member: &Member) {
        let (Some(confirmed), Some(start)) = (watch.confirmed_ns, watch.start()) else {
            return;
        };

        let process = member.process(confirmed);
        let owed = |revision| {
            let shown = member.shown(process, revision)?;
            Some(member.healthy_from(shown.max(confirmed), self.bound))
        };

        let mut next = start;
        let mut late = Vec::new();
        for (ns, item) in &watch.items {
            let Message::Batch { events, .. } = item else {
                continue;
            };
            let (Some(first), Some(last)) = (events.first(), events.last()) else {
                continue;
            };

            let revision = first.kv.mod_revision;
            if let Some(since) = owed(revision) {
                let delay = ns.saturating_sub(since);
                self.delays.push(delay);
                if delay > self.bound {
                    late.push((*ns, revision, delay, "came"));
                }
            }
            next = next.max(last.kv.mod_revision + 1);
        }

        let end = watch.end.map_or(self.run_end_ns, |(ns, _)| ns);
        let entries = self.context.log.entries(next, self.context.log.last());
        let mut left = entries.filter(|(_, entry)| {
            let mut changes = entry.changes.iter();
            changes.any(|change| wants(watch, change))
        });
        if let Some((revision, _)) = left.next()
            && let Some(delay) = owed(revision).map(|since| end.saturating_sub(since))
            && delay > self.bound
        {
            late.push((end, revision, delay, "had not come"));
        }

        let violations = late.into_iter().map(|(ns, revision, delay, came)| {
            let what = format!(
                "watch {} on {}: an event {came} {} ms after its member had shown it",
                watch.watch,
                watch.endpoint,
                delay / NS_PER_MS
            );
            Violation::new(Guarantee::W8, ns, what).revision(revision)
        });
        self.found.extend(violations);
    }
}
