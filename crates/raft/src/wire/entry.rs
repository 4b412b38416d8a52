//! The format of an entry, in the log and in append requests.
//!
//! ```text
//! format: u8 │ term: u64 │ membership length: u32 │ membership │ commands     (integers little endian)
//! ```
//!
//! The index is not part of it, since the log and the request have it already.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{
    DecodeError,
    codec::{decode, encode, take, take_sized},
    wire_types::log_id,
};
use crate::types::{EncodedBatch, Entry, Payload};

/// The format that is written. All others are refused.
const FORMAT: u8 = 1;

/// Bytes before the membership.
const HEAD_BYTES: usize = 1 + 8 + 4;

/// Encodes an entry.
pub(crate) fn encode_entry(entry: &Entry) -> Bytes {
    let membership = match &entry.payload.membership {
        Some(membership) => encode(membership.as_ref()),
        None => Bytes::new(),
    };
    let commands = &entry.payload.commands.0;
    let mut out = BytesMut::with_capacity(HEAD_BYTES + membership.len() + commands.len());
    out.put_u8(FORMAT);
    out.put_u64_le(entry.log_id.leader_id.term);
    out.put_u32_le(membership.len() as u32);
    out.put_slice(&membership);
    out.put_slice(commands);
    out.freeze()
}

/// Decodes an entry. Its commands stay encoded and share `bytes`.
pub(crate) fn decode_entry(index: u64, mut bytes: Bytes) -> Result<Entry, DecodeError> {
    match take(&mut bytes, 1)?.get_u8() {
        FORMAT => {}
        other => return Err(DecodeError::Format(other)),
    }

    let term = take(&mut bytes, 8)?.get_u64_le();
    let membership = take_sized(&mut bytes)?;
    let membership = match membership.is_empty() {
        true => None,
        false => Some(Arc::new(decode(&membership)?)),
    };
    Ok(Entry {
        log_id: log_id(term, index),
        payload: Payload {
            commands: EncodedBatch(bytes),
            membership,
        },
    })
}
