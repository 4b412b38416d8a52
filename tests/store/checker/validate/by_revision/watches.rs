//! Checks what watches received.

use std::collections::HashSet;

use super::{Guarantee, Violation, context::Context};
use crate::{
    history::{Change, ChangeKind, Filter, Pair, Scope},
    validate::{
        hash::FastBuildHasher,
        model::State,
        revision_log::format_changes,
        watch_log::{Message, WatchEnd, WatchLog},
    },
};

/// Checks all watches. Returns the number of their events.
pub(super) fn check(context: &mut Context<'_>) -> usize {
    let mut found = Vec::new();
    let mut events = 0;
    for log in &context.watches {
        let mut watch = WatchCheck::new(context, log);
        watch.arrivals();
        if watch.found.is_empty() {
            watch.gaps();
        }
        watch.canceled();
        events += log.changes().count();
        found.append(&mut watch.found);
    }
    context.violations.extend(found);
    events
}

struct WatchCheck<'a> {
    context: &'a Context<'a>,
    log: &'a WatchLog<'a>,
    /// The revision of the last event, and whether more fragments of its response must follow.
    last: Option<(i64, bool)>,
    /// The highest revision of a progress notification.
    progress: i64,
    /// The revision of each progress notification, and that of the last event before it.
    notifications: Vec<(i64, i64)>,
    delivered: HashSet<(i64, &'a [u8]), FastBuildHasher>,
    found: Vec<Violation>,
}

impl<'a> WatchCheck<'a> {
    fn new(context: &'a Context<'_>, log: &'a WatchLog<'_>) -> Self {
        Self {
            context,
            log,
            last: None,
            progress: 0,
            notifications: Vec::new(),
            delivered: HashSet::default(),
            found: Vec::new(),
        }
    }

    fn violation(&mut self, guarantee: Guarantee, ns: u64, revision: i64, what: String) {
        let what = format!("watch {} on {}: {what}", self.log.watch, self.log.endpoint);
        self.found
            .push(Violation::new(guarantee, ns, what).revision(revision));
    }

    /// Checks the messages in order of arrival.
    fn arrivals(&mut self) {
        for (ns, item) in &self.log.items {
            match *item {
                Message::BeforeCreated => {
                    let what = "a response came before the watch was confirmed".to_owned();
                    self.violation(Guarantee::W7, *ns, 0, what);
                }
                Message::Progress { revision, scope } => self.progress(*ns, revision, scope),
                Message::Batch {
                    revision,
                    fragment,
                    events,
                } => self.batch(*ns, revision, fragment, events),
            }
        }
    }

    fn progress(&mut self, ns: u64, revision: i64, scope: Scope) {
        let last = self.last.map_or(0, |(last, _)| last);
        let future = self.log.start().is_some_and(|start| revision < start - 1);
        if scope == Scope::Stream && future {
            // The notification applies to the other watches on the stream.
            return;
        }

        if future {
            let what = "a progress notification for a revision before its start".to_owned();
            self.violation(Guarantee::W9, ns, revision, what);
        }
        if revision < last || revision < self.progress {
            let what = format!(
                "a progress notification for an earlier revision than the last event, {last}"
            );
            self.violation(Guarantee::W6, ns, revision, what);
        }

        self.progress = self.progress.max(revision);
        self.notifications.push((revision, last));
    }

    fn batch(&mut self, ns: u64, header: i64, fragment: bool, events: &'a [Change]) {
        if fragment && !self.log.args.fragment {
            let what = "a fragmented response, which was not requested".to_owned();
            self.violation(Guarantee::W3, ns, header, what);
        }

        let resumed = self.last;
        for (at, event) in events.iter().enumerate() {
            let revision = event.kv.mod_revision;
            if let Some((last, more)) = resumed.filter(|(last, _)| at == 0 && *last == revision)
                && !more
            {
                let what = "one revision in two responses".to_owned();
                self.violation(Guarantee::W3, ns, last, what);
            }
            self.event(ns, event);
            if header < revision {
                let what = format!("the header says {header}");
                self.violation(Guarantee::W1, ns, revision, what);
            }
        }

        let last = events.last().map(|event| event.kv.mod_revision);
        if let Some(last) = last {
            self.last = Some((last, fragment));
        }
    }

    fn event(&mut self, ns: u64, event: &'a Change) {
        let revision = event.kv.mod_revision;
        let last = self.last.map_or(0, |(last, _)| last);
        let key = &event.kv.key;
        let fresh = self.delivered.insert((revision, key));

        let start = self.log.start().unwrap_or(0);
        if !fresh {
            self.violation(Guarantee::W2, ns, revision, format!("{key:?} came twice"));
        } else if revision < last {
            self.violation(
                Guarantee::W1,
                ns,
                revision,
                format!("{key:?} came after {last}"),
            );
        }

        if revision < start {
            self.violation(Guarantee::W9, ns, revision, format!("it starts at {start}"));
        }
        if revision <= self.progress {
            let what = format!(
                "{key:?} came after the progress notification for {}",
                self.progress
            );
            self.violation(Guarantee::W6, ns, revision, what);
        }

        if !wants(self.log, event) {
            let what = format!("{:?} of {key:?} was not requested", event.kind);
            self.violation(Guarantee::W7, ns, revision, what);
        }
        self.contents(ns, event);
        self.last = Some((revision.max(last), false));
    }

    /// Checks that an event equals the one in the log, and that its previous pair is correct.
    fn contents(&mut self, ns: u64, event: &Change) {
        let (kv, revision) = (&event.kv, event.kv.mod_revision);
        let entry = self.context.log.entry(revision);
        let known =
            entry.and_then(|entry| entry.changes.iter().find(|change| change.kv.key == kv.key));
        if known.is_none_or(|known| known.kind != event.kind || known.kv != *kv) {
            let what = format!("{:?} {kv:?}, the log has {known:?}", event.kind);
            self.violation(Guarantee::W4, ns, revision, what);
            return;
        }
        let before = self.context.log.at(revision - 1);
        if let Some(what) = self.wrong_prev(ns, event, before.get(&kv.key)) {
            self.violation(Guarantee::W7, ns, revision, what);
        }
    }

    fn wrong_prev(&self, ns: u64, event: &Change, before: Option<&Pair>) -> Option<String> {
        let before = before.filter(|_| self.log.args.prev_kv);
        let compacted = || self.context.compactions.possible(ns) >= event.kv.mod_revision;
        let right = match (&event.prev, before) {
            (Some(prev), Some(before)) => prev == before,
            (None, None) => true,
            (None, Some(_)) => compacted(),
            (Some(_), None) => false,
        };
        (!right).then(|| format!("prev_kv is {:?} instead of {before:?}", event.prev))
    }

    /// Finds events that should have been received.
    fn gaps(&mut self) {
        let Some(start) = self.log.start() else {
            return;
        };

        let reached = match self.log.is_open() {
            true => Some(self.context.log.last()),
            false => self.log.last_complete_revision(),
        };
        let Some(reached) = reached else {
            return;
        };

        // A watch that is still open must have received all fragments.
        let torn = self.log.incomplete_revision();
        let torn = torn.filter(|_| !self.log.is_open());
        let context = self.context;
        for (revision, entry) in context.log.entries(start, reached) {
            let wanted = entry
                .changes
                .iter()
                .filter(|change| wants(self.log, change));
            let missing: Vec<_> = wanted
                .clone()
                .filter(|change| !self.delivered.contains(&(revision, &change.kv.key[..])))
                .collect();
            if missing.is_empty() || torn == Some(revision) {
                continue;
            }

            let partly = missing.len() < wanted.count();
            let guarantee = self.violated_guarantee(revision, partly);
            let what = format!("{} is missing", format_changes(&missing));
            self.violation(guarantee, self.log.end_ns(), revision, what);
        }
        self.order();
    }

    /// The guarantee that missing events of a revision violate. `partly` says whether other events
    /// of the revision arrived.
    fn violated_guarantee(&self, revision: i64, partly: bool) -> Guarantee {
        let overtaken = self
            .notifications
            .iter()
            .any(|(progress, last)| *progress >= revision && *last < revision);
        let first = self
            .log
            .changes()
            .map(|(_, event)| event.kv.mod_revision)
            .min();

        if partly {
            Guarantee::W3
        } else if overtaken {
            Guarantee::W6
        } else if self.log.args.start_revision > 0 && first.is_none_or(|first| revision < first) {
            Guarantee::W5
        } else {
            Guarantee::W4
        }
    }

    /// Checks that events of one revision come in the order of the request.
    fn order(&mut self) {
        let mut at = (0, 0);
        let mut wrong = Vec::new();
        for (ns, event) in self.log.complete_changes() {
            let revision = event.kv.mod_revision;
            let place = self.context.log.entry(revision).and_then(|entry| {
                entry
                    .changes
                    .iter()
                    .position(|change| change.kv.key == event.kv.key)
            });
            let place = (revision, place.unwrap_or(0));
            if place < at {
                wrong.push((ns, revision));
            }
            at = place;
        }

        for (ns, revision) in wrong {
            let what = "not in the order of the request".to_owned();
            self.violation(Guarantee::W1, ns, revision, what);
        }
    }

    /// Checks that a watch was cancelled for a compaction only if it still needed compacted
    /// revisions.
    fn canceled(&mut self) {
        let Some((
            ns,
            WatchEnd::Canceled {
                compact_revision,
                reason,
            },
        )) = self.log.end
        else {
            return;
        };
        if compact_revision == 0 {
            return;
        }

        let possible = self.context.compactions.possible(ns);
        let start = self.log.start().unwrap_or(1);
        let last = self.last.map_or(0, |(last, _)| last);
        let next = start.max(last + 1).max(self.progress + 1);
        if compact_revision > possible {
            let what = format!("canceled for a compaction that was never requested: {reason}");
            self.violation(Guarantee::W5, ns, compact_revision, what);
        } else if next >= compact_revision {
            let what = format!("canceled though it needed only {next} and later: {reason}");
            self.violation(Guarantee::W5, ns, compact_revision, what);
        }
    }
}

/// Whether a watch must receive an event.
pub(super) fn wants(log: &WatchLog<'_>, event: &Change) -> bool {
    let unwanted = match event.kind {
        ChangeKind::Put => Filter::NoPut,
        ChangeKind::Delete => Filter::NoDelete,
    };
    log.interval.contains(&event.kv.key) && !log.args.filters.contains(&unwanted)
}
