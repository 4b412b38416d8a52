//! Recovery of one segment: a pass over its records, and the truncation of a torn tail.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    buffered_file::{BUFFER_BYTES, BufferedFile, PAGE_BYTES},
    open::Tail,
};
use crate::{
    Error, TornTail,
    log_state::LogState,
    read::{EntryPosition, Index},
    record::{self, BATCH_BODY_BYTES, BatchHeader, RECORD_HEADER_BYTES, RecordHeader, RecordKind},
    segment::{LogPosition, Segment, SegmentHeader},
};

/// A page of zeros, to compare with. Most of a file after its records is zeros.
const ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// A segment with its header.
pub(crate) struct LoadedSegment {
    pub(crate) segment: Arc<Segment>,
    pub(crate) header: SegmentHeader,
    pub(crate) start: LogPosition,
}

/// A pass over the records of a segment.
pub(crate) struct SegmentScan<'a> {
    segment: &'a Arc<Segment>,
    salt: u64,
    file: BufferedFile<'a>,
    at: LogPosition,
    /// The highest watermark in the batch headers so far.
    watermark: u64,
    /// Whether there are records after that watermark.
    uncovered: bool,
    /// Whether anything but zeros follows the last record.
    torn: bool,
}

impl<'a> SegmentScan<'a> {
    pub(crate) fn new(loaded: &'a LoadedSegment) -> Self {
        Self {
            segment: &loaded.segment,
            salt: loaded.header.salt,
            file: BufferedFile::new(&*loaded.segment.file, &loaded.segment.path),
            at: loaded.start,
            watermark: loaded.start.offset,
            uncovered: false,
            torn: false,
        }
    }

    /// Applies the records to `log_state` and `index`. If a later segment exists, its header says
    /// where this one must end, and `end` is that position. Otherwise, the log ends at the first
    /// record that does not verify, unless a later batch header proves that this record was
    /// durable.
    pub(crate) fn run(
        &mut self,
        end: Option<LogPosition>,
        log_state: &mut LogState,
        index: &mut Index,
    ) -> Result<(), Error> {
        let problem = loop {
            if end.is_some_and(|end| end.offset == self.at.offset) {
                break None;
            }
            match self.step(log_state, index)? {
                Step::Record => {}
                Step::EndOfLog => break end.map(|_| "the record is missing"),
                Step::Invalid(what) => break Some(what),
            }
        };

        if let Some(end) = end {
            let what = match problem {
                Some(what) => what,
                None if end != self.at => "the next segment does not continue this one",
                None => return Ok(()),
            };
            return Err(self.damaged(what));
        }

        if let Some(batch_header) = self.find_later_batch()? {
            let what = problem.unwrap_or("the record is missing");
            let what = format!(
                "{what}, but the batch at {} says that it was durable",
                batch_header.offset
            );
            return Err(self.damaged(what));
        }
        Ok(())
    }

    fn damaged(&self, what: impl Into<String>) -> Error {
        Error::damaged(&self.segment.path, self.at.offset, what)
    }

    /// Applies the next record.
    fn step(&mut self, log_state: &mut LogState, index: &mut Index) -> Result<Step, Error> {
        let LogPosition { offset, prev_crc } = self.at;
        let Some(header) = self.file.get(offset, RECORD_HEADER_BYTES)? else {
            return Ok(Step::EndOfLog);
        };
        let Some(header) = RecordHeader::parse(header) else {
            return Ok(Step::EndOfLog);
        };
        let Some(frame) = self
            .file
            .get(offset, RECORD_HEADER_BYTES + header.body_bytes)?
        else {
            return Ok(Step::Invalid("the record is longer than the file"));
        };

        let (kind, next) = match header.verify(frame, prev_crc) {
            Ok(verified) => verified,
            Err(what) => return Ok(Step::Invalid(what)),
        };

        let end = offset + frame.len() as u64;
        let body = &frame[RECORD_HEADER_BYTES..];
        let applied = match kind {
            RecordKind::Batch => match BatchHeader::decode(body, self.salt, offset) {
                Some(batch_header) => {
                    self.watermark = self.watermark.max(batch_header.watermark);
                    self.uncovered = self.watermark < offset;
                    Ok(())
                }
                None => return Err(self.damaged("the batch header belongs to another position")),
            },
            RecordKind::Entry => {
                let Some(entry) = record::entry_index(body) else {
                    return Err(self.damaged("the entry is too short"));
                };

                self.uncovered = true;
                let position = EntryPosition {
                    index: entry,
                    offset,
                    end,
                    prev_crc,
                };
                log_state
                    .entry(entry)
                    .map(|()| index.push(self.segment, position))
            }
            _ => {
                let Some(record) = record::decode(kind, &Bytes::copy_from_slice(body)) else {
                    return Err(self.damaged("the record is too short"));
                };
                self.uncovered = true;
                index.apply(&record);
                log_state.apply(&record)
            }
        };

        applied.map_err(|error| self.damaged(error.to_string()))?;
        self.at = LogPosition {
            offset: end,
            prev_crc: next,
        };
        Ok(Step::Record)
    }

    /// Searches the bytes after the last valid record for a batch header with a later watermark.
    fn find_later_batch(&mut self) -> Result<Option<BatchHeader>, Error> {
        let salt = self.salt.to_le_bytes();
        let mut offset = self.at.offset;
        while let Some(page) = self.file.page(offset)? {
            if is_zero(page) {
                offset += page.len() as u64;
                continue;
            }
            self.torn = true;

            let found = page.windows(salt.len()).position(|bytes| bytes == salt);
            let Some(found) = found else {
                // The last bytes may be the start of a salt, so they are searched again with the
                // next page.
                let last = page.len() < PAGE_BYTES;
                let keep = if last { 0 } else { salt.len() as u64 - 1 };
                offset += page.len() as u64 - keep;
                continue;
            };

            let body_at = offset + found as u64;
            let batch_at = body_at.saturating_sub(RECORD_HEADER_BYTES as u64);
            if let Some(body) = self.file.get(body_at, BATCH_BODY_BYTES)?
                && let Some(batch_header) = BatchHeader::decode(body, self.salt, batch_at)
                && batch_header.watermark > self.at.offset
            {
                return Ok(Some(batch_header));
            }
            offset = body_at + 1;
        }
        Ok(None)
    }

    /// Truncates the torn tail, and makes the rest durable.
    pub(crate) fn truncate_tail(
        mut self,
        last: &LoadedSegment,
    ) -> Result<(Tail, Option<TornTail>), Error> {
        let (file, path) = (&last.segment.file, &last.segment.path);
        let end = self.at;
        self.rewrite(end.offset)?;

        let torn = self.torn.then(|| TornTail {
            path: path.clone(),
            offset: end.offset,
            bytes: self.file.len - end.offset,
        });
        if torn.is_some() {
            file.set_len(end.offset)
                .map_err(Error::io("truncate", path))?;
        }
        file.sync().map_err(Error::io("sync", path))?;

        let tail = Tail {
            end,
            salt: self.salt,
            uncovered: self.uncovered,
        };
        Ok((tail, torn))
    }

    /// Writes everything after the last watermark again. After a failed sync, the operating system
    /// may keep pages that were never written to disk, but count as clean.
    fn rewrite(&mut self, end: u64) -> Result<(), Error> {
        let mut offset = self.watermark;
        while offset < end {
            let bytes = BUFFER_BYTES.min(end - offset);
            let Some(page) = self.file.get(offset, bytes as usize)? else {
                return Err(self.damaged("the file was truncated during recovery"));
            };
            let write = self.segment.file.write_all_at(page, offset);
            write.map_err(Error::io("write", &self.segment.path))?;
            offset += bytes;
        }
        Ok(())
    }
}

enum Step {
    Record,
    /// There is no record here: the file ends, or the header is zero.
    EndOfLog,
    Invalid(&'static str),
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes
        .chunks(PAGE_BYTES)
        .all(|chunk| chunk == &ZEROS[..chunk.len()])
}
