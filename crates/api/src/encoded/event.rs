//! `mvccpb.Event`.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::{
    DecodeError, Message,
    encoding::{self, DecodeContext, WireType},
};

use super::{
    KeyValue,
    field::{bytes_len, number_len, put_message, put_number},
};

const EVENT_TYPE: u32 = 1;
const EVENT_KV: u32 = 2;
const EVENT_PREV_KV: u32 = 3;

/// The type of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum EventType {
    /// The key was put.
    #[default]
    Put,
    /// The key was deleted.
    Delete,
}

/// A change of one key in its protobuf encoding. Clones share the bytes, so an event is encoded
/// once for all its watchers.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Event {
    raw: Bytes,
}

impl Event {
    /// Encodes an event. For a deletion, `kv` contains only the key and `mod_revision`.
    pub fn new(kind: EventType, kv: &KeyValue, prev_kv: Option<&KeyValue>) -> Self {
        // The type takes up to 2 bytes. A pair takes up to 11 bytes more than its encoding.
        let size = kv.raw.len() + prev_kv.map_or(0, |kv| kv.raw.len() + 11) + 13;
        let mut raw = BytesMut::with_capacity(size);
        put_number(EVENT_TYPE, i64::from(kind == EventType::Delete), &mut raw);
        put_message(EVENT_KV, &kv.raw, &mut raw);
        if let Some(prev_kv) = prev_kv {
            put_message(EVENT_PREV_KV, &prev_kv.raw, &mut raw);
        }
        Self { raw: raw.freeze() }
    }

    /// The type of the change.
    pub fn kind(&self) -> EventType {
        self.parts().0
    }

    /// The key-value pair after the change. For a deletion, only its key and `mod_revision`.
    pub fn kv(&self) -> Option<KeyValue> {
        self.parts().1
    }

    /// The key-value pair before the change, if the watch requested it and it is not compacted.
    pub fn prev_kv(&self) -> Option<KeyValue> {
        self.parts().2
    }

    fn parts(&self) -> (EventType, Option<KeyValue>, Option<KeyValue>) {
        let mut parts = EventParts::default();
        let mut rest = self.raw.clone();
        while rest.has_remaining() {
            let merged = encoding::decode_key(&mut rest).and_then(|(tag, wire_type)| {
                parts.merge_field(tag, wire_type, &mut rest, DecodeContext::default())
            });
            if merged.is_err() {
                break;
            }
        }

        let kind = if parts.kind == 1 {
            EventType::Delete
        } else {
            EventType::Put
        };
        (kind, parts.kv, parts.prev_kv)
    }
}

#[derive(Default)]
struct EventParts {
    kind: i32,
    kv: Option<KeyValue>,
    prev_kv: Option<KeyValue>,
}

impl EventParts {
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            EVENT_TYPE => encoding::int32::merge(wire_type, &mut self.kind, buf, ctx),
            EVENT_KV => {
                let kv = self.kv.get_or_insert_default();
                encoding::message::merge(wire_type, kv, buf, ctx)
            }
            EVENT_PREV_KV => {
                let kv = self.prev_kv.get_or_insert_default();
                encoding::message::merge(wire_type, kv, buf, ctx)
            }
            _ => encoding::skip_field(wire_type, tag, buf, ctx),
        }
    }

    fn encode(&self) -> Event {
        let pairs = [&self.kv, &self.prev_kv].into_iter().flatten();
        let pairs_len: usize = pairs.map(|kv| bytes_len(&kv.raw)).sum();
        let kind = i64::from(self.kind);
        let mut raw = BytesMut::with_capacity(number_len(kind) + pairs_len);
        put_number(EVENT_TYPE, kind, &mut raw);
        for (tag, kv) in [(EVENT_KV, &self.kv), (EVENT_PREV_KV, &self.prev_kv)] {
            if let Some(kv) = kv {
                put_message(tag, &kv.raw, &mut raw);
            }
        }
        Event { raw: raw.freeze() }
    }
}

impl std::fmt::Debug for Event {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (kind, kv, prev_kv) = self.parts();
        f.debug_struct("Event")
            .field("kind", &kind)
            .field("kv", &kv)
            .field("prev_kv", &prev_kv)
            .finish()
    }
}

impl Message for Event {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.raw);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        let (kind, kv, prev_kv) = self.parts();
        let mut parts = EventParts {
            kind: i32::from(kind == EventType::Delete),
            kv,
            prev_kv,
        };
        parts.merge_field(tag, wire_type, buf, ctx)?;
        *self = parts.encode();
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.raw.len()
    }

    fn clear(&mut self) {
        self.raw.clear();
    }
}
