//! `mvccpb.KeyValue`.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::{
    DecodeError, Message,
    encoding::{self, DecodeContext, WireType},
};

use super::field::{bytes_len, number_len, put_bytes, put_number};

const KEY: u32 = 1;
const CREATE_REVISION: u32 = 2;
const MOD_REVISION: u32 = 3;
const VERSION: u32 = 4;
const VALUE: u32 = 5;
const LEASE: u32 = 6;

/// A key-value pair in its protobuf encoding. Clones share the bytes.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct KeyValue {
    pub(super) raw: Bytes,
}

/// The decoded fields of a [`KeyValue`]. `key` and `value` share its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct KeyValueView {
    /// The key.
    pub key: Bytes,
    /// Revision at which the key was created, since its last deletion.
    pub create_revision: i64,
    /// Revision of the last put.
    pub mod_revision: i64,
    /// Number of puts since the key was created.
    pub version: i64,
    /// The value.
    pub value: Bytes,
    /// The attached lease; 0 = none.
    pub lease: i64,
}

impl KeyValueView {
    /// Encodes the fields canonically.
    pub fn encode(&self) -> KeyValue {
        let numbers = [
            (CREATE_REVISION, self.create_revision),
            (MOD_REVISION, self.mod_revision),
            (VERSION, self.version),
        ];
        let numbers_len: usize = numbers.iter().map(|(_, number)| number_len(*number)).sum();
        let bytes_len = bytes_len(&self.key) + bytes_len(&self.value);
        // Allocate exactly what is needed, since the buffer may be kept for a long time.
        let mut raw = BytesMut::with_capacity(bytes_len + numbers_len + number_len(self.lease));
        put_bytes(KEY, &self.key, &mut raw);

        for (tag, number) in numbers {
            put_number(tag, number, &mut raw);
        }
        put_bytes(VALUE, &self.value, &mut raw);
        put_number(LEASE, self.lease, &mut raw);
        KeyValue { raw: raw.freeze() }
    }
}

impl KeyValue {
    /// Wraps bytes that are known to be an encoded `KeyValue`, such as a record of the store.
    pub fn from_encoded(raw: Bytes) -> Self {
        Self { raw }
    }

    /// The record of a deleted key, which contains only the key.
    pub fn tombstone(key: Bytes) -> Self {
        KeyValueView {
            key,
            ..KeyValueView::default()
        }
        .encode()
    }

    /// The encoded form.
    pub fn as_encoded(&self) -> &Bytes {
        &self.raw
    }

    /// Decodes all fields. If the bytes are invalid, returns the fields before the error.
    pub fn view(&self) -> KeyValueView {
        let mut view = KeyValueView::default();
        let mut rest = self.raw.clone();
        while rest.has_remaining() {
            if view.merge_next(&mut rest).is_err() {
                break;
            }
        }
        view
    }

    /// The key.
    pub fn key(&self) -> Bytes {
        self.view().key
    }

    /// The value.
    pub fn value(&self) -> Bytes {
        self.view().value
    }
}

impl KeyValueView {
    fn merge_next(&mut self, rest: &mut Bytes) -> Result<(), DecodeError> {
        let (tag, wire_type) = encoding::decode_key(rest)?;
        self.merge_field(tag, wire_type, rest, DecodeContext::default())
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            KEY => encoding::bytes::merge(wire_type, &mut self.key, buf, ctx),
            CREATE_REVISION => {
                encoding::int64::merge(wire_type, &mut self.create_revision, buf, ctx)
            }
            MOD_REVISION => encoding::int64::merge(wire_type, &mut self.mod_revision, buf, ctx),
            VERSION => encoding::int64::merge(wire_type, &mut self.version, buf, ctx),
            VALUE => encoding::bytes::merge(wire_type, &mut self.value, buf, ctx),
            LEASE => encoding::int64::merge(wire_type, &mut self.lease, buf, ctx),
            _ => encoding::skip_field(wire_type, tag, buf, ctx),
        }
    }
}

impl std::fmt::Debug for KeyValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.view().fmt(f)
    }
}

/// Fields of an encoded [`KeyValue`], borrowed from its bytes. Without `mod_revision` and value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyValueHead<'a> {
    /// The key.
    pub key: &'a [u8],
    /// Revision at which the key was created, since its last deletion.
    pub create_revision: i64,
    /// Number of puts since the key was created.
    pub version: i64,
    /// The attached lease; 0 = none.
    pub lease: i64,
}

impl<'a> KeyValueHead<'a> {
    /// Decodes the fields. If the bytes are invalid, returns the fields before the error.
    pub fn of(encoded: &'a [u8]) -> Self {
        let mut head = Self::default();
        let mut rest = encoded;
        while !rest.is_empty() {
            if head.read_next(&mut rest).is_none() {
                break;
            }
        }
        head
    }

    fn read_next(&mut self, rest: &mut &'a [u8]) -> Option<()> {
        let (tag, wire_type) = encoding::decode_key(rest).ok()?;
        if wire_type == WireType::LengthDelimited {
            let len = usize::try_from(encoding::decode_varint(rest).ok()?).ok()?;
            let (bytes, remainder) = rest.split_at_checked(len)?;
            *rest = remainder;
            if tag == KEY {
                self.key = bytes;
            }
            return Some(());
        }

        let number = match tag {
            CREATE_REVISION => &mut self.create_revision,
            VERSION => &mut self.version,
            LEASE => &mut self.lease,
            _ => &mut 0,
        };
        encoding::int64::merge(wire_type, number, rest, DecodeContext::default()).ok()
    }
}

impl Message for KeyValue {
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
        let mut view = self.view();
        view.merge_field(tag, wire_type, buf, ctx)?;
        *self = view.encode();
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.raw.len()
    }

    fn clear(&mut self) {
        self.raw.clear();
    }
}
