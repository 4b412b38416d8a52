//! Fuzzes the stream in which a member sends its state to another one.
//!
//! An input is a byte of options and the stream.

use std::sync::Arc;

use bytes::Bytes;
use catena_store::backend::{Backend, Dump, LoadError, Loader, View};

use crate::{
    FIX_CHECKSUMS, check_error,
    memory::{MemoryLimit, with_limit},
    number, split,
    state::{check_store, engine, pairs},
};

/// Fixed: parts of the store. Per byte: the input in frames, batches, the engine and the index, and
/// the stream that is written again.
const MEMORY_LIMIT: MemoryLimit = MemoryLimit {
    fixed: 16 << 20,
    per_byte: 256,
};

/// Sizes of the frame header (kind and length) and of the checksum after the payload.
const HEADER_BYTES: usize = 5;
const SUM_BYTES: usize = 4;

/// Kinds of frames.
const RECORDS: u8 = 2;
const FOOTER: u8 = 3;

/// Size of a footer: number of records, number of bytes, and checksum.
const FOOTER_BYTES: usize = 20;

/// Checks one input.
pub fn check(input: &[u8]) {
    let (first, rest) = split(input);
    let mut stream = rest.to_vec();
    if first & FIX_CHECKSUMS != 0 {
        fix_checksums(&mut stream);
    }
    with_limit(MEMORY_LIMIT, input, || load(&stream));
}

fn load(stream: &[u8]) {
    let engine = engine();
    match Loader::new(engine.clone()).read(&mut &*stream) {
        Err(LoadError::Malformed { what, .. }) => check_error(what),
        Err(error) => panic!("memory fails: {error}"),
        Ok(loaded) => {
            if let Some(dumped) = dump(&engine, &loaded.meta) {
                check_reload(&dumped, &engine, &loaded.meta);
            }
            check_store(engine);
        }
    }
}

/// Returns the stream of an engine, or `None` if `meta` is too long for a frame.
pub(crate) fn dump(engine: &Arc<dyn Backend>, meta: &Bytes) -> Option<Vec<u8>> {
    let view: Arc<dyn View> = engine.view().expect("reading from memory succeeds").into();
    let mut dump = Dump::new(view, meta.clone());
    let mut stream = Vec::new();
    loop {
        match dump.next_frame() {
            Ok(Some(frame)) => stream.extend_from_slice(&frame),
            Ok(None) => return Some(stream),
            Err(_) => return None,
        }
    }
}

/// Loads a stream that was written by an engine, and compares both engines.
fn check_reload(stream: &[u8], from: &Arc<dyn Backend>, meta: &Bytes) {
    let engine = engine();
    let loaded = Loader::new(engine.clone()).read(&mut &*stream);
    let loaded = loaded.expect("a written stream can be loaded");
    assert_eq!(loaded.meta, *meta);

    let view = |engine: &Arc<dyn Backend>| {
        pairs(
            engine
                .view()
                .expect("reading from memory succeeds")
                .as_ref(),
        )
    };

    let (before, after) = (view(from), view(&engine));
    assert!(before == after, "the pairs have changed");
    assert_eq!(loaded.records, after.len() as u64);
    assert!(dump(&engine, meta).as_deref() == Some(stream));
}

/// Corrects the checksums of all frames.
fn fix_checksums(stream: &mut [u8]) {
    let (mut at, mut bytes, mut sum) = (0, 0_u64, 0);
    while let Some(length) = number(stream, at + 1) {
        let end = (at + HEADER_BYTES).checked_add(length);
        let Some(end) = end.filter(|end| end.saturating_add(SUM_BYTES) <= stream.len()) else {
            return;
        };

        let payload = &mut stream[at..end];
        match payload[0] {
            RECORDS => {
                bytes += length as u64;
                sum = crc32c::crc32c_append(sum, &payload[HEADER_BYTES..]);
            }
            FOOTER if length == FOOTER_BYTES => {
                let footer = &mut payload[HEADER_BYTES..];
                footer[8..16].copy_from_slice(&bytes.to_le_bytes());
                footer[16..].copy_from_slice(&sum.to_le_bytes());
            }
            _ => {}
        }

        let frame = crc32c::crc32c(&stream[at..end]);
        stream[end..end + SUM_BYTES].copy_from_slice(&frame.to_le_bytes());
        at = end + SUM_BYTES;
    }
}
