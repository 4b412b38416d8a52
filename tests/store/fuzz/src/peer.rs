//! Fuzzes messages between members and records of the log.
//!
//! An input is a byte that selects the type of the message, and the message.

use bytes::Bytes;
use catena_raft::fuzzing::Message;

use crate::{
    check_error,
    memory::{MemoryLimit, with_limit},
    split,
};

/// Fixed: what serde reserves for a list with a large length field. Per byte: entries, members and
/// commands need much more memory than their encoding.
const MEMORY_LIMIT: MemoryLimit = MemoryLimit {
    fixed: 4 << 20,
    per_byte: 1024,
};

/// Checks one input.
pub fn check(input: &[u8]) {
    let (first, rest) = split(input);
    let message = Message::ALL[usize::from(first) % Message::ALL.len()];
    with_limit(MEMORY_LIMIT, input, || {
        match message.reencode(Bytes::copy_from_slice(rest)) {
            Ok(encoded) => {
                let again = message.reencode(encoded.clone());
                assert_eq!(again.as_ref(), Ok(&encoded), "{message:?}");
            }
            Err(error) => check_error(error),
        }
    });
}
