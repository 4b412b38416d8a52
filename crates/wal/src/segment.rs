//! Segment files: their names and headers.
//!
//! ```text
//! magic 8 bytes | format u32 | body length u32 | checksum u32 | body | records … | zeros
//! ```
//!
//! The checksum covers the format, the length and the body. It starts the rolling checksum of the
//! records.
//!
//! The body holds the segment's sequence number and salt, the position where the previous segment
//! ended, and the state of the log at that point. Because of that state, a segment can be deleted
//! as soon as all its entries are purged.
//!
//! A segment only gets its name after its header is durable. A header that does not verify is
//! therefore damage, never a torn write.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf, BufMut, Bytes};
use catena_runtime::{Disk, File, OpenMode, Random};

use crate::{Error, log_state::LogState};

const MAGIC: &[u8; 8] = b"catena\x00w";

/// Version of the file layout. A log with another version is rejected.
const FORMAT: u32 = 1;

const FIXED_BYTES: usize = 20;

/// Longest body of a header. The state is small, and a damaged length must not cause a large
/// allocation.
const BODY_BYTES_MAX: u64 = 1 << 20;

/// Name of a segment before its header is durable.
pub(crate) const NEW_NAME: &str = "new.tmp";

/// Name of a segment that was preallocated for later.
pub(crate) const PREALLOCATED_NAME: &str = "prepared.tmp";

/// A segment file.
pub(crate) struct Segment {
    pub(crate) sequence: u64,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
}

impl std::fmt::Debug for Segment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Segment").field(&self.path).finish()
    }
}

/// Path of the segment with this sequence number.
pub(crate) fn path(dir: &Path, sequence: u64) -> PathBuf {
    dir.join(format!("{sequence:016x}.wal"))
}

/// Parses the sequence number in the name of a segment.
pub(crate) fn parse_sequence(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".wal")?;
    let sequence = u64::from_str_radix(digits, 16).ok()?;
    (format!("{sequence:016x}") == digits).then_some(sequence)
}

/// Generates a salt. It has no zero byte, so a search for it can skip zeros.
pub(crate) fn generate_salt(random: &dyn Random) -> u64 {
    random.next_u64() | 0x0101_0101_0101_0101
}

/// A position between two records: its offset, and the checksum of the record before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogPosition {
    pub(crate) offset: u64,
    pub(crate) prev_crc: u32,
}

/// The header of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) sequence: u64,
    /// Random number in the batch headers of this segment. It tells them from those of other
    /// segments and from clients' data.
    pub(crate) salt: u64,
    /// Where the previous segment ended; zero for the first one.
    pub(crate) previous_end: LogPosition,
    /// The state of the log before this segment.
    pub(crate) log_state: LogState,
}

impl SegmentHeader {
    /// Encodes the header.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.put_u64_le(self.sequence);
        body.put_u64_le(self.salt);
        body.put_u64_le(self.previous_end.offset);
        body.put_u32_le(self.previous_end.prev_crc);

        let (first, last) = self.log_state.bounds.unwrap_or_default();
        body.put_u8(u8::from(self.log_state.bounds.is_some()));
        body.put_u64_le(first);
        body.put_u64_le(last);
        body.put_u64_le(self.log_state.purge.as_ref().map_or(0, |(upto, _)| *upto));

        let mark = self.log_state.purge.as_ref().map(|(_, mark)| mark);
        for mark in [
            mark,
            self.log_state.vote.as_ref(),
            self.log_state.commit.as_ref(),
        ] {
            body.put_u8(u8::from(mark.is_some()));
            let mark = mark.map_or(&[][..], |mark| mark);
            body.put_u32_le(mark.len() as u32);
            body.put_slice(mark);
        }

        let mut bytes = Vec::with_capacity(FIXED_BYTES + body.len());
        bytes.put_slice(MAGIC);
        bytes.put_u32_le(FORMAT);
        bytes.put_u32_le(body.len() as u32);

        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[8..16]), &body);
        bytes.put_u32_le(crc);
        bytes.put_slice(&body);
        bytes
    }

    /// Reads the header of `path`. Also returns the position of the first record.
    pub(crate) fn read(file: &dyn File, path: &Path) -> Result<(Self, LogPosition), Error> {
        let io = || Error::io("read", path);
        let damaged = |what| Error::damaged(path, 0, what);
        let len = file.len().map_err(io())?;
        if len < FIXED_BYTES as u64 {
            return Err(damaged("the segment header is truncated"));
        }

        let mut fixed = [0; FIXED_BYTES];
        file.read_exact_at(&mut fixed, 0).map_err(io())?;
        let mut rest = &fixed[8..];
        let (format, body_bytes, crc) = (rest.get_u32_le(), rest.get_u32_le(), rest.get_u32_le());

        if &fixed[..8] != MAGIC {
            return Err(damaged("the file does not start with a segment header"));
        }
        if u64::from(body_bytes) > BODY_BYTES_MAX.min(len - FIXED_BYTES as u64) {
            return Err(damaged("the segment header is longer than the file"));
        }

        let mut body = vec![0; body_bytes as usize];
        file.read_exact_at(&mut body, FIXED_BYTES as u64)
            .map_err(io())?;

        if crc != crc32c::crc32c_append(crc32c::crc32c(&fixed[8..16]), &body) {
            return Err(damaged("the checksum of the segment header does not match"));
        }
        if format != FORMAT {
            return Err(Error::Format {
                path: path.to_owned(),
                found: format,
                known: FORMAT,
            });
        }

        let start = LogPosition {
            offset: FIXED_BYTES as u64 + u64::from(body_bytes),
            prev_crc: crc,
        };
        let header = Self::decode(Bytes::from(body))
            .ok_or_else(|| damaged("the segment header cannot be decoded"))?;
        Ok((header, start))
    }

    fn decode(mut body: Bytes) -> Option<Self> {
        let sequence = body.try_get_u64_le().ok()?;
        let salt = body.try_get_u64_le().ok()?;
        let previous_end = LogPosition {
            offset: body.try_get_u64_le().ok()?,
            prev_crc: body.try_get_u32_le().ok()?,
        };
        let any = body.try_get_u8().ok()? == 1;
        let first = body.try_get_u64_le().ok()?;
        let last = body.try_get_u64_le().ok()?;

        let purged = body.try_get_u64_le().ok()?;
        let mut mark = || {
            let some = body.try_get_u8().ok()? == 1;
            let bytes = body.try_get_u32_le().ok()? as usize;
            (bytes <= body.len()).then(|| some.then_some(body.split_to(bytes)))
        };
        let log_state = LogState {
            bounds: any.then_some((first, last)),
            purge: mark()?.map(|mark| (purged, mark)),
            vote: mark()?,
            commit: mark()?,
        };

        Some(Self {
            sequence,
            salt,
            previous_end,
            log_state,
        })
    }

    /// Writes the header to `file`, which is at `from`, and renames it to the segment's name. All
    /// of it is durable when this returns. The caller must have awaited [`Disk::sync_delay`].
    pub(crate) fn publish(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        file: Arc<dyn File>,
        from: &Path,
    ) -> Result<(Arc<Segment>, LogPosition), Error> {
        let bytes = self.encode();
        file.write_all_at(&bytes, 0)
            .map_err(Error::io("write", from))?;
        file.sync().map_err(Error::io("sync", from))?;

        let path = path(dir, self.sequence);
        disk.rename(from, &path)
            .map_err(Error::io("rename", from))?;
        disk.sync_dir(dir).map_err(Error::io("sync", dir))?;

        let start = LogPosition {
            offset: bytes.len() as u64,
            prev_crc: u32::from_le_bytes([bytes[16], bytes[17], bytes[18], bytes[19]]),
        };
        let segment = Segment {
            sequence: self.sequence,
            path,
            file,
        };
        Ok((Arc::new(segment), start))
    }
}

/// Creates an empty file at `path`, replacing an existing one.
pub(crate) fn create(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn File>, Error> {
    if disk.exists(path) {
        disk.remove(path).map_err(Error::io("remove", path))?;
    }
    disk.open(path, OpenMode::CreateNew)
        .map_err(Error::io("create", path))
}

#[cfg(test)]
mod tests {
    use catena_runtime::SystemDisk;

    use super::*;
    use crate::{
        Record,
        record::{self, BatchHeader},
    };

    fn header() -> SegmentHeader {
        SegmentHeader {
            sequence: 3,
            salt: 77,
            previous_end: LogPosition {
                offset: 1000,
                prev_crc: 42,
            },
            log_state: LogState {
                bounds: Some((5, 9)),
                purge: Some((4, Bytes::from_static(b"four"))),
                vote: Some(Bytes::new()),
                commit: None,
            },
        }
    }

    fn read(bytes: &[u8]) -> Result<(SegmentHeader, LogPosition), Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        std::fs::write(&path, bytes).unwrap();
        let file = SystemDisk.open(&path, OpenMode::Read).unwrap();
        SegmentHeader::read(&*file, &path)
    }

    #[test]
    fn segment_names_are_parsed() {
        let path = path(Path::new("/d"), 300);
        assert_eq!(path, Path::new("/d/000000000000012c.wal"));
        assert_eq!(parse_sequence("000000000000012c.wal"), Some(300));
        assert_eq!(parse_sequence("12c.wal"), None);
        assert_eq!(parse_sequence(NEW_NAME), None);
    }

    #[test]
    fn segment_headers_round_trip() {
        let bytes = header().encode();
        let (read, start) = read(&bytes).unwrap();
        assert_eq!(read, header());
        assert_eq!(start.offset, bytes.len() as u64);
    }

    /// Keeps the example in the crate documentation correct.
    #[test]
    fn the_documented_example_has_these_bytes() {
        let header = SegmentHeader {
            sequence: 0,
            salt: 0x1111_1111_1111_1111,
            previous_end: LogPosition::default(),
            log_state: LogState::default(),
        };

        let mut file = header.encode();
        let mut crc = u32::from_le_bytes(file[16..20].try_into().unwrap());
        for (index, data) in [(1, "hi"), (2, "ho")] {
            let offset = file.len() as u64;
            let batch_header = BatchHeader {
                offset,
                watermark: offset,
            };
            crc = batch_header.encode(&mut file, crc, header.salt);
            let data = Bytes::from(data);
            crc = record::encode(&mut file, crc, &Record::Entry { index, data });
        }
        assert_eq!(file.len(), 200);

        for (offset, record_header) in [
            (88, [0x1c, 0, 0, 0, 1, 0xec, 0x5d, 0xa7, 0x7e]),
            (125, [0x0a, 0, 0, 0, 2, 0x47, 0x6d, 0xd8, 0xc8]),
            (144, [0x1c, 0, 0, 0, 1, 0x65, 0x1b, 0x3e, 0xf7]),
            (181, [0x0a, 0, 0, 0, 2, 0xf6, 0xf7, 0x4c, 0xa7]),
        ] {
            assert_eq!(file[offset..offset + 9], record_header, "offset {offset}");
        }
    }

    #[test]
    fn every_flipped_byte_and_every_cut_is_refused() {
        let bytes = header().encode();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x40;
            assert!(read(&flipped).is_err(), "byte {at}");
            assert!(read(&bytes[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn other_file_formats_are_rejected() {
        let mut bytes = header().encode();
        bytes[8] = 9;
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[8..16]), &bytes[20..]);
        bytes[16..20].copy_from_slice(&crc.to_le_bytes());
        let error = read(&bytes).unwrap_err();
        assert!(matches!(error, Error::Format { found: 9, .. }), "{error}");
    }
}
