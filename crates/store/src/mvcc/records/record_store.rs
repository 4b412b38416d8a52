//! The lookup of records by revision, in the layers and in the storage engine.

use std::sync::Arc;

use bytes::Bytes;
use catena_api::KeyValue;

use super::{engine_view::EngineView, layer::Layer};
use crate::{
    Fatal,
    backend::{Bucket, Visit},
    mvcc::revision::Revision,
};

/// All records of a state: those in the view of the engine and, newer than all of these, those in
/// the layers.
#[derive(Clone)]
pub(crate) struct RecordStore {
    pub(crate) engine: Arc<EngineView>,
    /// The layers, oldest first. The last one is open.
    pub(crate) layers: Arc<[Arc<Layer>]>,
}

/// A record during a scan.
#[derive(Clone, Copy)]
pub(crate) enum RecordRef<'a> {
    /// The encoded record, borrowed from the engine.
    Engine(&'a [u8]),
    /// The record in a layer.
    Layer(&'a KeyValue),
}

impl<'a> RecordRef<'a> {
    pub(crate) fn bytes(self) -> &'a [u8] {
        match self {
            RecordRef::Engine(bytes) => bytes,
            RecordRef::Layer(kv) => kv.as_encoded(),
        }
    }

    /// An owned copy of the record.
    pub(crate) fn to_key_value(self) -> KeyValue {
        match self {
            RecordRef::Engine(bytes) => KeyValue::from_encoded(Bytes::copy_from_slice(bytes)),
            RecordRef::Layer(kv) => kv.clone(),
        }
    }

    /// The key of the pair, which is the first field of the encoded record.
    pub(crate) fn key(self) -> &'a [u8] {
        first_field(self.bytes()).unwrap_or_default()
    }
}

impl RecordStore {
    pub(crate) fn new(engine: EngineView) -> Self {
        Self {
            engine: Arc::new(engine),
            layers: [Arc::new(Layer::new())].into(),
        }
    }

    /// The open layer, which the writer appends to.
    pub(crate) fn newest_layer(&self) -> &Layer {
        &self.layers[self.layers.len() - 1]
    }

    /// The record of a version in the index that is not a tombstone. If it is missing, the engine
    /// has lost it.
    pub(crate) fn get(&self, revision: Revision) -> Result<KeyValue, Fatal> {
        for layer in self.layers.iter().rev() {
            if let Some(record) = layer.get(revision) {
                return Ok(record.kv.clone());
            }
        }

        let EngineView { view, cache, .. } = &*self.engine;
        if let Some(kv) = cache.get(revision) {
            return Ok(kv);
        }

        let found = view.get(Bucket::Key, &revision.key(false))?;
        let kv = found.map(KeyValue::from_encoded).ok_or_else(|| {
            let Revision { main, sub } = revision;
            Fatal::MissingRecord { main, sub }
        })?;
        cache.offer(revision, &kv);
        Ok(kv)
    }

    /// Visits the records from `from` up to the main revision `last`, in ascending order.
    pub(crate) fn scan(
        &self,
        from: Revision,
        last: i64,
        visit: &mut dyn FnMut(Revision, bool, RecordRef<'_>) -> Visit,
    ) -> Result<(), Fatal> {
        let mut malformed = None;
        let end = Revision::first(last.saturating_add(1)).key(false);
        self.scan_keys(
            &from.key(false),
            Some(&end),
            &mut |key, record| match Revision::parse(key) {
                Some((revision, tombstone)) => visit(revision, tombstone, record),
                None => {
                    malformed = Some(Fatal::key(Bucket::Key, key));
                    Visit::Stop
                }
            },
        )?;
        malformed.map_or(Ok(()), Err)
    }

    /// Like [`scan`](Self::scan), with bounds given as keys of records.
    pub(crate) fn scan_keys(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], RecordRef<'_>) -> Visit,
    ) -> Result<(), Fatal> {
        let mut stopped = false;
        // Every record in the engine is older than those in the layers. So the scan of the engine
        // ends where the layers begin.
        let layers_from = self.layers.iter().find_map(|layer| layer.records.get(0));
        let layers_from = layers_from.map(|record| record.revision.key(record.tombstone));
        let engine_to = match (to, layers_from.as_deref()) {
            (Some(to), Some(layers_from)) => Some(to.min(layers_from)),
            (to, layers_from) => to.or(layers_from),
        };

        if engine_to.is_none_or(|to| from < to) {
            let view = &self.engine.view;
            view.scan(Bucket::Key, from, engine_to, &mut |key, value| {
                let next = visit(key, RecordRef::Engine(value));
                stopped = next == Visit::Stop;
                next
            })?;
        }

        for layer in self.layers.iter() {
            if stopped {
                break;
            }
            stopped = layer.scan_keys(from, to, visit) == Visit::Stop;
        }
        Ok(())
    }
}

/// The first length-delimited field of a protobuf message if its number is 1.
fn first_field(message: &[u8]) -> Option<&[u8]> {
    const FIELD_1: u8 = 1 << 3 | 2;
    let (&FIELD_1, mut rest) = message.split_first()? else {
        return None;
    };
    let len = prost::decode_length_delimiter(&mut rest).ok()?;
    rest.get(..len)
}
