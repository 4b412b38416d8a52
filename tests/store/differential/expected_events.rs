//! The events that each watch must receive.
//!
//! A watch itself does not show whether it has received everything. Therefore one watch on the
//! reference receives all events, and the expected events of the other watches are derived from
//! their interval, start revision and filters.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use bytes::Bytes;
use catena_api::{EventType, etcd::etcdserverpb::WatchCreateRequest};
use framework::{Client, WatchStream};

struct RecordedEvent {
    revision: i64,
    kind: EventType,
    key: Bytes,
}

/// An open watch, which exists on both instances.
#[derive(Clone, Debug)]
pub(crate) struct OpenWatch {
    request: WatchCreateRequest,
    /// Earlier events were received already or are not requested.
    from: i64,
}

/// All events, and all open watches.
pub(crate) struct ExpectedEvents {
    witness: WatchStream,
    events: Vec<RecordedEvent>,
    seen: i64,
    pub(crate) open: BTreeMap<(usize, i64), OpenWatch>,
}

impl ExpectedEvents {
    /// Starts the watch for all events on the new reference.
    pub(crate) async fn open(reference: &Client) -> Result<Self> {
        let mut witness = WatchStream::open(reference);
        let all = WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: 2,
            ..Default::default()
        };
        ensure!(!witness.create(all).await?.canceled);
        Ok(Self {
            witness,
            events: Vec::new(),
            seen: 1,
            open: BTreeMap::new(),
        })
    }

    /// Adds a watch that was created at revision `current`.
    pub(crate) fn add(
        &mut self,
        stream: usize,
        watch_id: i64,
        request: WatchCreateRequest,
        current: i64,
    ) {
        let from = match request.start_revision {
            0 => current + 1,
            start => start,
        };
        self.open
            .insert((stream, watch_id), OpenWatch { request, from });
    }

    /// Waits until all events up to `current` are known. Every revision has an event.
    pub(crate) async fn catch_up(&mut self, current: i64) -> Result<()> {
        while self.seen < current {
            for event in self.witness.next().await?.events {
                let kv = event.kv().unwrap_or_default().view();
                self.seen = kv.mod_revision;
                self.events.push(RecordedEvent {
                    revision: kv.mod_revision,
                    kind: event.kind(),
                    key: kv.key,
                });
            }
        }
        Ok(())
    }

    /// The number of events that a watch has not received yet.
    pub(crate) fn expected_count(&self, watch: &(usize, i64)) -> usize {
        let Some(expected) = self.open.get(watch) else {
            return 0;
        };
        let due =
            |event: &&RecordedEvent| event.revision >= expected.from && expected.includes(event);
        self.events.iter().filter(due).count()
    }

    /// Records that a watch has received all events so far.
    pub(crate) fn mark_received(&mut self, watch: &(usize, i64)) {
        let seen = self.seen;
        if let Some(expected) = self.open.get_mut(watch) {
            expected.from = expected.from.max(seen + 1);
        }
    }

    /// Removes events that no watch needs any more. New watches with an earlier start revision are
    /// not compared with them.
    pub(crate) fn forget_below(&mut self, revision: i64) {
        self.events.retain(|event| event.revision >= revision);
    }

    /// Whether the server responds to progress requests on a stream: it has watches, and none
    /// starts at a future revision.
    pub(crate) fn answers_progress(&self, stream: usize, current: i64) -> bool {
        let mut watches = self
            .open
            .iter()
            .filter(|((of, _), _)| *of == stream)
            .peekable();
        watches.peek().is_some()
            && watches.all(|(_, expected)| expected.request.start_revision <= current)
    }
}

impl OpenWatch {
    fn includes(&self, event: &RecordedEvent) -> bool {
        let filter = i32::from(event.kind == EventType::Delete);
        let key = if self.request.key.is_empty() {
            &b"\0"[..]
        } else {
            &self.request.key
        };
        let inside = match &self.request.range_end[..] {
            b"" => event.key == key,
            b"\0" => event.key >= key,
            end => event.key >= key && event.key[..] < *end,
        };
        inside && !self.request.filters.contains(&filter)
    }
}
