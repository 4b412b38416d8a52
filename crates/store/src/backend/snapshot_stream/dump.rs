//! Creating the frames of a snapshot stream.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::frame::{FOOTER, FORMAT, HEADER, PAYLOAD_BYTES_MAX, RECORDS, frame};
use crate::{
    backend::{View, scan_cursor::ScanCursor},
    error::Fatal,
};

/// Creates the frames of a view.
pub struct Dump {
    view: Arc<dyn View>,
    meta: Option<Bytes>,
    cursor: ScanCursor,
    /// The part of the record stream that is not in a frame yet.
    pending: BytesMut,
    scanned: bool,
    done: bool,
    records: u64,
    bytes: u64,
    crc: u32,
}

impl Dump {
    /// Creates a dump of everything in `view`. `meta` is sent in the header and is not interpreted.
    /// It must be smaller than a frame.
    pub fn new(view: Arc<dyn View>, meta: Bytes) -> Self {
        Self {
            view,
            meta: Some(meta),
            cursor: ScanCursor::default(),
            pending: BytesMut::new(),
            scanned: false,
            done: false,
            records: 0,
            bytes: 0,
            crc: 0,
        }
    }

    /// Creates the next frame. Returns `None` after the footer. Reads about one frame of data from
    /// the view.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, Fatal> {
        if let Some(meta) = self.meta.take() {
            if meta.len() >= PAYLOAD_BYTES_MAX {
                return Err(Fatal::Engine(format!(
                    "snapshot header of {} bytes is too large",
                    meta.len()
                )));
            }
            return Ok(Some(frame(HEADER, &[&[FORMAT], &meta[..]])));
        }

        while self.pending.len() < PAYLOAD_BYTES_MAX && !self.scanned {
            self.read_chunk()?;
        }

        if !self.pending.is_empty() {
            let payload = self
                .pending
                .split_to(self.pending.len().min(PAYLOAD_BYTES_MAX));
            self.bytes += payload.len() as u64;
            self.crc = crc32c::crc32c_append(self.crc, &payload);
            return Ok(Some(frame(RECORDS, &[&payload])));
        }
        if self.done {
            return Ok(None);
        }

        self.done = true;
        let (records, bytes) = (self.records.to_le_bytes(), self.bytes.to_le_bytes());
        Ok(Some(frame(
            FOOTER,
            &[&records, &bytes, &self.crc.to_le_bytes()],
        )))
    }

    /// Reads only what the next frame lacks, so that little has to move when the buffer is reused.
    fn read_chunk(&mut self) -> Result<(), Fatal> {
        let missing = PAYLOAD_BYTES_MAX - self.pending.len();
        self.pending.reserve(missing);
        let read = self
            .cursor
            .visit_next(self.view.as_ref(), missing, |bucket, key, value| {
                self.pending.put_u8(bucket.tag());
                self.pending.put_u32_le(key.len() as u32);
                self.pending.put_u32_le(value.len() as u32);
                self.pending.put_slice(key);
                self.pending.put_slice(value);
                self.records += 1;
            })?;
        self.scanned = read.is_none();
        Ok(())
    }
}
