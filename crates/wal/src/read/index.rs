//! The index: where entries are in the segments.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use catena_runtime::File;

use super::ReadBuffer;
use crate::{
    Error, Record,
    record::{self, RECORD_HEADER_BYTES, RecordHeader, RecordKind},
    segment::Segment,
};

/// Bytes of the log per position in the index. Reading an entry reads at most this much more than
/// the entry itself, and 1 GiB of log takes about 1 MiB of memory.
pub(crate) const BLOCK_BYTES: u64 = 64 << 10;

/// A part of a segment that starts with an entry and contains `first..=last`, in order, possibly
/// with other records between them. It is longer than [`BLOCK_BYTES`] only if it is a single entry.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    segment: Arc<Segment>,
    offset: u64,
    end: u64,
    /// The checksum of the record before the first one.
    prev_crc: u32,
    first: u64,
    last: u64,
    /// Truncated entries follow `last`, so no entry may be added to this block.
    closed: bool,
}

impl Block {
    /// Reads the entries into `buffer`.
    pub(crate) fn read(&self, buffer: &mut ReadBuffer) -> Result<(), Error> {
        let mut block = vec![0; (self.end - self.offset) as usize];
        let file: &dyn File = &*self.segment.file;
        file.read_exact_at(&mut block, self.offset)
            .map_err(Error::io("read", &self.segment.path))?;

        let block = Bytes::from(block);
        let (mut at, mut prev_crc) = (0, self.prev_crc);
        while at < block.len() {
            let damaged = |what| Error::damaged(&self.segment.path, self.offset + at as u64, what);
            let header = block
                .get(at..at + RECORD_HEADER_BYTES)
                .and_then(RecordHeader::parse);
            let header = header.ok_or_else(|| damaged("the record is missing"))?;
            let end = at + RECORD_HEADER_BYTES + header.body_bytes;

            let frame = block
                .get(at..end)
                .ok_or_else(|| damaged("the record is truncated"))?;
            let (kind, next) = header.verify(frame, prev_crc).map_err(damaged)?;
            if kind == RecordKind::Entry {
                let index = record::entry_index(&frame[RECORD_HEADER_BYTES..]);
                let index = index.ok_or_else(|| damaged("the entry is too short"))?;
                if index > self.last
                    || !buffer.push(index, &block.slice(at + RECORD_HEADER_BYTES + 8..end))
                {
                    return Ok(());
                }
            }
            (at, prev_crc) = (end, next);
        }
        Ok(())
    }
}

/// The positions of all entries that are written and not dropped, in order and without gaps.
#[derive(Debug, Default)]
pub(crate) struct Index {
    blocks: VecDeque<Block>,
}

/// The position of a written entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryPosition {
    pub(crate) index: u64,
    pub(crate) offset: u64,
    pub(crate) end: u64,
    /// The checksum of the record before it.
    pub(crate) prev_crc: u32,
}

impl Index {
    /// Index of the first entry in the files.
    pub(crate) fn first(&self) -> Option<u64> {
        self.blocks.front().map(|block| block.first)
    }

    /// Sequence number of the oldest segment with a remaining entry.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        self.blocks.front().map(|block| block.segment.sequence)
    }

    /// Adds the next entry.
    pub(crate) fn push(&mut self, segment: &Arc<Segment>, position: EntryPosition) {
        if let Some(block) = self.blocks.back_mut()
            && block.segment.sequence == segment.sequence
            && !block.closed
            && block.last + 1 == position.index
            && position.end - block.offset <= BLOCK_BYTES
        {
            block.last = position.index;
            block.end = position.end;
            return;
        }

        self.blocks.push_back(Block {
            segment: segment.clone(),
            offset: position.offset,
            end: position.end,
            prev_crc: position.prev_crc,
            first: position.index,
            last: position.index,
            closed: false,
        });
    }

    /// Applies a record that is not an entry.
    pub(crate) fn apply(&mut self, record: &Record) {
        match record {
            Record::Truncate { keep_to } => self.truncate(*keep_to),
            Record::Purge { upto, .. } => self.purge(*upto),
            Record::Entry { .. } | Record::Vote(_) | Record::Commit(_) => {}
        }
    }

    /// Removes the entries after `keep_to`.
    fn truncate(&mut self, keep_to: Option<u64>) {
        let Some(keep_to) = keep_to else {
            return self.blocks.clear();
        };
        while self
            .blocks
            .back()
            .is_some_and(|block| block.first > keep_to)
        {
            self.blocks.pop_back();
        }
        if let Some(block) = self.blocks.back_mut() {
            block.last = block.last.min(keep_to);
            block.closed = true;
        }
    }

    /// Removes the entries up to `upto`.
    fn purge(&mut self, upto: u64) {
        while self.blocks.front().is_some_and(|block| block.last <= upto) {
            self.blocks.pop_front();
        }
        if let Some(block) = self.blocks.front_mut() {
            block.first = block.first.max(upto + 1);
        }
    }

    /// The blocks with the entries of `from..to`, up to about `bytes_max` bytes, but at least one.
    pub(crate) fn blocks(&self, from: u64, to: u64, bytes_max: usize) -> Vec<Block> {
        let at = self.blocks.partition_point(|block| block.last < from);
        let mut bytes = 0;
        let wanted = self.blocks.iter().skip(at).take_while(|block| {
            let take = block.first < to && bytes <= bytes_max as u64;
            bytes += block.end - block.offset;
            take
        });
        wanted.cloned().collect()
    }
}
