//! The history of each watch.

use std::collections::{BTreeMap, HashMap};

use super::interval::Interval;
use crate::history::{Change, History, Scope, Watch, WatchArgs, WatchEvent};

/// A watch with everything that it received.
pub(super) struct WatchLog<'a> {
    pub(super) watch: u64,
    pub(super) endpoint: &'a str,
    pub(super) args: &'a WatchArgs,
    pub(super) interval: Interval,
    pub(super) create_ns: u64,
    /// The revision in the response that confirmed the watch.
    pub(super) created: Option<i64>,
    /// Time of that response.
    pub(super) confirmed_ns: Option<u64>,
    /// The messages received, in order.
    pub(super) items: Vec<(u64, Message<'a>)>,
    pub(super) end: Option<(u64, WatchEnd<'a>)>,
}

/// A message that a watch received.
#[derive(Clone, Copy)]
pub(super) enum Message<'a> {
    /// A message before the confirmation.
    BeforeCreated,
    /// A response with events.
    Batch {
        revision: i64,
        fragment: bool,
        events: &'a [Change],
    },
    /// A progress notification.
    Progress { revision: i64, scope: Scope },
}

/// How a watch ended.
#[derive(Clone, Copy)]
pub(super) enum WatchEnd<'a> {
    Canceled {
        compact_revision: i64,
        reason: &'a str,
    },
    Closed,
}

/// Reads all watches of a history.
pub(super) fn watch_logs(history: &History) -> Vec<WatchLog<'_>> {
    let mut logs: Vec<WatchLog<'_>> = Vec::new();
    let mut by_watch: HashMap<u64, usize> = HashMap::new();
    let mut by_client: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for record in history.watches() {
        if let WatchEvent::Create { args } = &record.event {
            by_watch.insert(record.watch, logs.len());
            by_client.entry(record.client).or_default().push(logs.len());
            logs.push(WatchLog::new(record, args));
            continue;
        }

        let whole_stream = WatchEvent::Progress {
            revision: 0,
            scope: Scope::Stream,
        };
        match std::mem::discriminant(&record.event) == std::mem::discriminant(&whole_stream) {
            true => progress(record, &mut logs, &by_watch, &by_client),
            false => {
                if let Some(at) = by_watch.get(&record.watch) {
                    logs[*at].take(record);
                }
            }
        }
    }
    logs
}

/// Adds a progress notification to the watches that it applies to.
fn progress<'a>(
    record: &'a Watch,
    logs: &mut [WatchLog<'a>],
    by_watch: &HashMap<u64, usize>,
    by_client: &BTreeMap<u64, Vec<usize>>,
) {
    let covered = match record.event {
        WatchEvent::Progress {
            scope: Scope::Stream,
            ..
        } => by_client
            .get(&record.client)
            .map_or(&[][..], |list| &list[..]),
        _ => by_watch
            .get(&record.watch)
            .map_or(&[][..], std::slice::from_ref),
    };

    for at in covered {
        let log = &mut logs[*at];
        // Only confirmed watches that have not ended. A watch that is still being created on this
        // stream is not covered.
        if record.watch == log.watch || (log.created.is_some() && log.end.is_none()) {
            log.take(record);
        }
    }
}

impl<'a> WatchLog<'a> {
    fn new(record: &'a Watch, args: &'a WatchArgs) -> Self {
        Self {
            watch: record.watch,
            endpoint: &record.endpoint,
            args,
            interval: Interval::new(&args.key, &args.range_end),
            create_ns: record.ns,
            created: None,
            confirmed_ns: None,
            items: Vec::new(),
            end: None,
        }
    }

    fn take(&mut self, record: &'a Watch) {
        let premature = self.created.is_none();
        let ns = record.ns;
        match &record.event {
            WatchEvent::Create { .. } => {}
            WatchEvent::Created { revision, .. } => {
                self.created = Some(*revision);
                self.confirmed_ns = Some(ns);
            }
            WatchEvent::Batch {
                revision,
                fragment,
                events,
            } => {
                if premature {
                    self.items.push((ns, Message::BeforeCreated));
                }
                let item = Message::Batch {
                    revision: *revision,
                    fragment: *fragment,
                    events,
                };
                self.items.push((ns, item));
            }
            WatchEvent::Progress { revision, scope } => {
                if premature {
                    self.items.push((ns, Message::BeforeCreated));
                }
                let item = Message::Progress {
                    revision: *revision,
                    scope: *scope,
                };
                self.items.push((ns, item));
            }
            WatchEvent::Canceled {
                compact_revision,
                reason,
            } => {
                let end = WatchEnd::Canceled {
                    compact_revision: *compact_revision,
                    reason,
                };
                self.end = Some((ns, end));
            }
            WatchEvent::Closed { .. } => {
                self.end.get_or_insert((ns, WatchEnd::Closed));
            }
        }
    }

    /// Whether the watch receives every change.
    pub(super) fn is_witness(&self) -> bool {
        self.interval.contains_all() && self.args.filters.is_empty()
    }

    /// Whether the watch was still open at the end of the run.
    pub(super) fn is_open(&self) -> bool {
        self.created.is_some() && self.end.is_none()
    }

    /// The first revision that the watch must receive; `None` if it starts with the next one and
    /// was never confirmed.
    pub(super) fn start(&self) -> Option<i64> {
        match self.args.start_revision {
            0 => self.created.map(|revision| revision + 1),
            start => Some(start),
        }
    }

    /// The events with the time of each, in order of arrival.
    pub(super) fn changes(&self) -> impl Iterator<Item = (u64, &'a Change)> {
        self.items.iter().flat_map(|(ns, item)| {
            let events = match item {
                Message::Batch { events, .. } => *events,
                Message::BeforeCreated | Message::Progress { .. } => &[],
            };
            events.iter().map(|event| (*ns, event))
        })
    }

    /// The revision of which only some fragments were received before the watch ended.
    pub(super) fn incomplete_revision(&self) -> Option<i64> {
        let last = self.items.iter().rev().find_map(|(_, item)| match item {
            Message::Batch {
                fragment, events, ..
            } => Some((*fragment, *events)),
            Message::BeforeCreated | Message::Progress { .. } => None,
        });
        match last {
            Some((true, events)) => events.last().map(|event| event.kv.mod_revision),
            _ => None,
        }
    }

    /// The events, without those of an incomplete revision.
    pub(super) fn complete_changes(&self) -> impl Iterator<Item = (u64, &'a Change)> {
        let torn = self.incomplete_revision();
        self.changes()
            .filter(move |(_, change)| Some(change.kv.mod_revision) != torn)
    }

    /// The last revision that was received completely, or that a progress notification confirmed.
    pub(super) fn last_complete_revision(&self) -> Option<i64> {
        let events = self
            .complete_changes()
            .map(|(_, change)| change.kv.mod_revision);
        let notifications = self.items.iter().filter_map(|(_, item)| match item {
            Message::Progress { revision, .. } => Some(*revision),
            Message::BeforeCreated | Message::Batch { .. } => None,
        });
        events.chain(notifications).max()
    }

    /// Whether the watch covers a revision and has received a later state.
    pub(super) fn has_passed(&self, revision: i64) -> bool {
        self.start().is_some_and(|start| start <= revision)
            && self
                .last_complete_revision()
                .is_some_and(|reached| reached >= revision)
    }

    /// Time of the last message.
    pub(super) fn end_ns(&self) -> u64 {
        self.items.last().map_or(self.create_ns, |(ns, _)| *ns)
    }
}
