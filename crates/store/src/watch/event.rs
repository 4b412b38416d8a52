//! Events. Each is encoded once for all its watchers, unless it has a large previous pair.

use std::sync::OnceLock;

use bytes::Bytes;
use catena_api::{Event, EventType, KeyValueView};
use prost::Message;

use crate::{
    Fatal,
    mvcc::{KeyChange, ReadView},
};

/// Approximate memory of an event beside its record, before it is encoded.
const EVENT_BYTES: usize = 160;

/// Maximum size of an event with its previous pair that is kept for other watchers, relative to
/// [`EventRef::bytes`]. The batch may stay in memory for a long time, and its size does not include
/// previous pairs. A new value of the same size as the previous one is within this limit.
const KEPT_SIZE_RATIO: usize = 2;

/// The events of one revision, in order.
#[derive(Debug)]
pub(crate) struct EventBatch {
    pub(crate) revision: i64,
    changes: Box<[KeyChange]>,
    /// The encoded form of each event. Created when the first event of the batch is encoded.
    encoded: OnceLock<Box<[EncodedEvent]>>,
    /// Memory used by the batch.
    pub(crate) bytes: usize,
}

/// A reference to one event of a batch.
#[derive(Clone, Copy)]
pub(crate) struct EventRef<'a> {
    batch: &'a EventBatch,
    change: &'a KeyChange,
    index: usize,
}

/// The encoded forms of an event.
#[derive(Debug, Default)]
struct EncodedEvent {
    plain: OnceLock<Event>,
    with_previous: OnceLock<Event>,
}

impl EventBatch {
    pub(crate) fn new(revision: i64, changes: Vec<KeyChange>) -> Self {
        let mut batch = Self {
            revision,
            changes: changes.into(),
            encoded: OnceLock::new(),
            bytes: 0,
        };
        batch.bytes = batch.events().map(|event| event.bytes()).sum();
        batch
    }

    /// The events, in order.
    pub(crate) fn events(&self) -> impl Iterator<Item = EventRef<'_>> {
        (0..self.changes.len()).filter_map(|index| self.event(index))
    }

    pub(crate) fn event_count(&self) -> usize {
        self.changes.len()
    }

    /// The event, if the batch has exactly one.
    pub(crate) fn single_event(&self) -> Option<EventRef<'_>> {
        self.event(0).filter(|_| self.changes.len() == 1)
    }

    /// The event with this index.
    pub(crate) fn event(&self, index: usize) -> Option<EventRef<'_>> {
        Some(EventRef {
            batch: self,
            change: self.changes.get(index)?,
            index,
        })
    }

    fn encoded(&self) -> &[EncodedEvent] {
        let none_yet = || {
            self.changes
                .iter()
                .map(|_| EncodedEvent::default())
                .collect()
        };
        self.encoded.get_or_init(none_yet)
    }
}

impl<'a> EventRef<'a> {
    pub(crate) fn key(&self) -> &'a [u8] {
        &self.change.key
    }

    pub(crate) fn lease(&self) -> i64 {
        self.change.lease
    }

    pub(crate) fn kind(&self) -> EventType {
        self.change.kind
    }

    /// Memory used by the event. It is about the size of the encoded event, too.
    pub(crate) fn bytes(&self) -> usize {
        self.change.kv.as_encoded().len() + EVENT_BYTES
    }

    /// The event without the previous pair.
    pub(crate) fn plain(&self) -> Event {
        let encoded = &self.batch.encoded()[self.index];
        encoded.plain.get_or_init(|| self.encode()).clone()
    }

    /// The event with the previous pair. The pair is left out if its revision has been compacted.
    pub(crate) fn with_previous(&self, view: &ReadView<'_>) -> Result<Event, Fatal> {
        if self.batch.revision - 1 < view.compacted {
            return Ok(self.plain());
        }
        let encoded = &self.batch.encoded()[self.index];
        if let Some(event) = encoded.with_previous.get() {
            return Ok(event.clone());
        }
        let event = self.encode_with_previous(view)?;
        if event.encoded_len() > KEPT_SIZE_RATIO * self.bytes() {
            return Ok(event);
        }
        Ok(encoded.with_previous.get_or_init(|| event).clone())
    }

    fn encode(&self) -> Event {
        match self.change.kind {
            EventType::Put => Event::new(EventType::Put, &self.change.kv, None),
            EventType::Delete => Event::new(EventType::Delete, &self.deleted().encode(), None),
        }
    }

    /// The previous pair is the one at the previous revision. There is none if the event created
    /// the key.
    fn encode_with_previous(&self, view: &ReadView<'_>) -> Result<Event, Fatal> {
        let revision = self.batch.revision;
        let kv = match self.change.kind {
            EventType::Put => self.change.kv.clone(),
            EventType::Delete => self.deleted().encode(),
        };
        let is_creation = kv.view().create_revision == revision;
        let previous = match is_creation {
            true => None,
            false => view.get(self.key(), revision - 1)?,
        };
        Ok(Event::new(self.change.kind, &kv, previous.as_ref()))
    }

    fn deleted(&self) -> KeyValueView {
        KeyValueView {
            key: Bytes::copy_from_slice(self.key()),
            mod_revision: self.batch.revision,
            ..KeyValueView::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{path::Path, sync::Arc};

    use catena_api::etcd::etcdserverpb as pb;
    use catena_runtime::{Disk, SystemDisk};

    use super::*;
    use crate::{
        Command, Entry, Options, Position, Request, Store,
        backend::{self, Engine},
    };

    #[test]
    fn event_with_a_large_previous_pair_is_not_kept() {
        let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
        let engine = backend::open(Engine::Memory, &disk, Path::new("unused")).unwrap();
        let mut store = Store::open(engine, Options::default()).unwrap();

        let commands = [10_000, 1, 1].map(|bytes| {
            Command::new(Request::Put(pb::PutRequest {
                key: "k".into(),
                value: vec![7; bytes].into(),
                ..Default::default()
            }))
        });

        let entry = Entry {
            position: Position::default(),
            membership: None,
            commands: commands.into(),
        };
        store.apply(entry).unwrap();

        let shared = store.reader().shared;
        let state = shared.load();
        let (batches, _) = shared.hub().recent(3, 2).unwrap();
        let is_kept = |batch: &Arc<EventBatch>| {
            let event = batch.event(0).unwrap();
            assert!(
                event
                    .with_previous(&state.view())
                    .unwrap()
                    .prev_kv()
                    .is_some()
            );
            batch.encoded()[0].with_previous.get().is_some()
        };
        let kept: Vec<bool> = batches.iter().map(is_kept).collect();
        assert_eq!(kept, [false, true]);
    }
}
