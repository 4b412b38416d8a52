//! Fuzzes the log: opens the segments of the input.
//!
//! An input is a byte of options and the segments as [parts](crate::join_parts). The number of a
//! segment is read from its header.

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use catena_wal::{Error, Options, Record, RecoverySummary, Wal};
use futures_executor::block_on;

use crate::{
    FIX_CHECKSUMS, check_error,
    disk::{self, MemoryDisk},
    memory::{MemoryLimit, with_limit},
    number, parts, split,
};

/// Directory of the log.
const DIR: &str = "log";

/// Fixed: two read buffers and the preallocated segment. Per byte: the files, their copies and the
/// index.
const MEMORY_LIMIT: MemoryLimit = MemoryLimit {
    fixed: 8 << 20,
    per_byte: 64,
};

/// Small, so that several segments are created.
const SEGMENT_BYTES: u64 = 4096;

/// Size of the segment header without its body, and the offset of its checksum.
const SEGMENT_HEADER_BYTES: usize = 20;
const SEGMENT_SUM: usize = 16;

/// Size of the record header, and the offset of its checksum.
const RECORD_HEADER_BYTES: usize = 9;
const RECORD_SUM: usize = 5;

/// The kind of a record that starts a batch, and the size of its body: salt, position, watermark
/// and checksum.
const BATCH: u8 = 1;
const BATCH_BODY_BYTES: usize = 28;

/// Options of the log.
pub fn options() -> Options {
    Options {
        segment_bytes: SEGMENT_BYTES,
        cache_bytes: 4096,
        queue_bytes: 1 << 20,
        observer: None,
    }
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let (first, rest) = split(input);
    let disk = Arc::new(MemoryDisk::default());
    for (place, part) in parts(rest).into_iter().enumerate() {
        let mut segment = part.to_vec();
        if first & FIX_CHECKSUMS != 0 {
            fix_checksums(&mut segment);
        }
        let sequence_bytes = segment.get(SEGMENT_HEADER_BYTES..SEGMENT_HEADER_BYTES + 8);
        let sequence_bytes = sequence_bytes.and_then(|bytes| bytes.try_into().ok());
        let sequence = sequence_bytes.map_or(place as u64, u64::from_le_bytes);
        disk.put(path(sequence), &segment);
    }
    with_limit(MEMORY_LIMIT, input, || open(&disk));
}

/// The path of a segment.
pub fn path(sequence: u64) -> std::path::PathBuf {
    Path::new(DIR).join(format!("{sequence:016x}.wal"))
}

fn open(disk: &Arc<MemoryDisk>) {
    let before = segments(disk);
    match Wal::open(&disk::runtime(disk), Path::new(DIR), options()) {
        Err(error) => {
            let known = matches!(error, Error::Damaged { .. } | Error::Format { .. });
            assert!(known, "{error}");
            assert!(error.to_string().contains(DIR), "{error}");
            check_error(error);
            assert!(segments(disk) == before, "a rejected log was changed");
        }
        Ok((wal, recovered)) => check_opened(disk, wal, &recovered),
    }
}

fn segments(disk: &MemoryDisk) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let files = disk.contents().into_iter();
    files
        .filter(|(path, _)| path.extension().is_some_and(|end| end == "wal"))
        .collect()
}

/// Reads all entries of an opened log, appends more, and checks them after the log was opened
/// again.
fn check_opened(disk: &Arc<MemoryDisk>, wal: Wal, recovered: &RecoverySummary) {
    let mut entries = all(&wal, recovered);
    let purged = recovered.purge.as_ref().map(|(upto, _)| *upto);
    let next = recovered
        .last
        .or(purged)
        .map_or(Some(0), |last| last.checked_add(1))
        .filter(|next| *next != u64::MAX);
    let vote = Bytes::from_static(b"another vote");
    let mut records = vec![Record::Vote(vote.clone())];
    if let Some(index) = next {
        let data = Bytes::from_static(b"another entry");
        entries.push((index, data.clone()));
        records.push(Record::Entry { index, data });
    }
    block_on(wal.write(records)).expect("an opened log accepts records");
    block_on(wal.close());

    let opened = Wal::open(&disk::runtime(disk), Path::new(DIR), options());
    let (wal, again) = opened.expect("a log that was closed opens");
    assert_eq!(again.torn, None);
    assert_eq!(again.vote, Some(vote));
    assert_eq!(again.commit, recovered.commit);
    assert_eq!(again.purge, recovered.purge);
    assert!(all(&wal, &again) == entries, "the entries have changed");
    block_on(wal.close());
}

/// Returns all entries, and checks that none is missing.
fn all(wal: &Wal, recovered: &RecoverySummary) -> Vec<(u64, Bytes)> {
    let (Some(first), Some(last)) = (recovered.first, recovered.last) else {
        assert_eq!((recovered.first, recovered.last), (None, None));
        return Vec::new();
    };

    let mut entries = Vec::new();
    let mut from = first;
    loop {
        let read = wal.read(from, u64::MAX, 1 << 20);
        let read = read.expect("a checked file can be read");
        let Some((end, _)) = read.last() else { break };
        from = end.saturating_add(1);
        entries.extend(read);
        if from > last || from == u64::MAX {
            break;
        }
    }

    let indexes = entries.iter().map(|(index, _)| *index);
    assert!(indexes.eq(first..=last), "entries are missing");
    entries
}

/// Corrects the checksums of a segment.
fn fix_checksums(segment: &mut [u8]) {
    let Some(body_bytes) = number(segment, 12) else {
        return;
    };
    let Some(start) = SEGMENT_HEADER_BYTES.checked_add(body_bytes) else {
        return;
    };
    let Some(body) = segment.get(SEGMENT_HEADER_BYTES..start) else {
        return;
    };

    let salt: Option<[u8; 8]> = body.get(8..16).and_then(|salt| salt.try_into().ok());
    let mut chain = crc32c::crc32c_append(crc32c::crc32c(&segment[8..16]), body);
    segment[SEGMENT_SUM..SEGMENT_HEADER_BYTES].copy_from_slice(&chain.to_le_bytes());

    let mut at = start;
    while let Some(body_bytes) = number(segment, at) {
        let Some(end) = at.checked_add(RECORD_HEADER_BYTES + body_bytes) else {
            return;
        };
        let Some(frame) = segment.get_mut(at..end) else {
            return;
        };
        if frame[..RECORD_HEADER_BYTES] == [0; RECORD_HEADER_BYTES] {
            return;
        }

        if frame[4] == BATCH && body_bytes >= BATCH_BODY_BYTES {
            fix_batch_checksum(&mut frame[RECORD_HEADER_BYTES..], salt, at);
        }

        chain = crc32c::crc32c_append(chain, &frame[..RECORD_SUM]);
        chain = crc32c::crc32c_append(chain, &frame[RECORD_HEADER_BYTES..]);
        frame[RECORD_SUM..RECORD_HEADER_BYTES].copy_from_slice(&chain.to_le_bytes());
        at = end;
    }
}

fn fix_batch_checksum(body: &mut [u8], salt: Option<[u8; 8]>, at: usize) {
    if let Some(salt) = salt {
        body[..8].copy_from_slice(&salt);
    }
    body[8..16].copy_from_slice(&(at as u64).to_le_bytes());
    let sum = crc32c::crc32c(&body[..BATCH_BODY_BYTES - 4]);
    body[BATCH_BODY_BYTES - 4..BATCH_BODY_BYTES].copy_from_slice(&sum.to_le_bytes());
}
