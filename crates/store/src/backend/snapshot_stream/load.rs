//! Reading a snapshot stream into an engine.

use std::{io::Read, sync::Arc};

use bytes::{Bytes, BytesMut};

use super::frame::{
    FOOTER, FORMAT, FRAME_BYTES_MAX, FRAME_HEAD, FRAME_OVERHEAD, HEADER, KEY_BYTES_MAX,
    RECORD_HEAD, RECORDS, VALUE_BYTES_MAX, read_u32,
};
use crate::{
    backend::{Backend, Bucket, Change},
    error::Fatal,
};

/// Size of a batch. It is large enough to spread the cost of an fsync, and low enough to limit the
/// unwritten data in the engine.
const BATCH_BYTES: usize = 8 << 20;

/// Gets the bucket, key and value of a record.
type VisitRecord<'a> = dyn FnMut(Bucket, &[u8], &[u8]) -> Result<(), Fatal> + 'a;

/// Why loading a stream failed.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The stream is damaged or incomplete, or has another format version.
    #[error("snapshot stream, frame {frame}: {what}")]
    Malformed {
        /// Index of the frame, from 0.
        frame: u64,
        /// What is wrong.
        what: String,
    },
    /// The stream cannot be read.
    #[error("snapshot stream: {0}")]
    Read(#[from] std::io::Error),
    /// The engine failed.
    #[error(transparent)]
    Engine(#[from] Fatal),
}

/// Summary of a complete stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadSummary {
    /// The caller's bytes in the header.
    pub meta: Bytes,
    /// Number of loaded pairs.
    pub records: u64,
}

/// Loads the frames of a [`Dump`](super::Dump) into an empty engine, such as that of a
/// [`StagedEngine`](crate::backend::StagedEngine).
pub struct Loader {
    backend: Arc<dyn Backend>,
    frame: u64,
    meta: Option<Bytes>,
    finished: bool,
    /// The incomplete last record.
    pending: BytesMut,
    batch: Vec<Change>,
    batch_bytes: usize,
    last: Option<(Bucket, Bytes)>,
    records: u64,
    bytes: u64,
    crc: u32,
}

impl Loader {
    /// Creates a loader for `backend`, which must be empty.
    pub fn new(backend: Arc<dyn Backend>) -> Self {
        Self {
            backend,
            frame: 0,
            meta: None,
            finished: false,
            pending: BytesMut::new(),
            batch: Vec::new(),
            batch_bytes: 0,
            last: None,
            records: 0,
            bytes: 0,
            crc: 0,
        }
    }

    /// Loads a whole stream from `reader`. It must end with the footer.
    pub fn read(mut self, reader: &mut dyn Read) -> Result<LoadSummary, LoadError> {
        let mut bytes = Vec::new();
        loop {
            bytes.clear();
            (&mut *reader)
                .take(FRAME_HEAD as u64)
                .read_to_end(&mut bytes)?;
            if bytes.is_empty() {
                return self.finish();
            }

            let left = match bytes[..] {
                [_, a, b, c, d] => u32::from_le_bytes([a, b, c, d]) as usize + 4,
                _ => return Err(self.malformed("incomplete frame")),
            };
            if left > FRAME_BYTES_MAX {
                return Err(self.malformed(format!("length of {left} bytes is too large")));
            }
            (&mut *reader).take(left as u64).read_to_end(&mut bytes)?;
            self.push(&bytes)?;
        }
    }

    /// Loads the next frame.
    pub fn push(&mut self, frame: &[u8]) -> Result<(), LoadError> {
        self.push_and_visit(frame, &mut |_, _, _| Ok(()))
    }

    /// Loads the next frame, and passes each record that it completes to `visit`, in order.
    pub(crate) fn push_and_visit(
        &mut self,
        frame: &[u8],
        visit: &mut VisitRecord<'_>,
    ) -> Result<(), LoadError> {
        let (kind, payload) = self.open_frame(frame)?;
        match (kind, &self.meta, self.finished) {
            (HEADER, None, false) => self.header(payload)?,
            (RECORDS, Some(_), false) => self.record_bytes(payload, visit)?,
            (FOOTER, Some(_), false) => self.footer(payload)?,
            _ => return Err(self.malformed(format!("unexpected frame of kind {kind}"))),
        }
        self.frame += 1;
        Ok(())
    }

    /// The caller's bytes in the header, once the header is loaded.
    pub fn meta(&self) -> Option<&Bytes> {
        self.meta.as_ref()
    }

    /// Ends the stream. Fails if the footer is missing. On success all pairs are durable.
    pub fn finish(self) -> Result<LoadSummary, LoadError> {
        match &self.meta {
            Some(meta) if self.finished => Ok(LoadSummary {
                meta: meta.clone(),
                records: self.records,
            }),
            _ => Err(self.malformed("the footer is missing")),
        }
    }

    fn open_frame<'a>(&self, frame: &'a [u8]) -> Result<(u8, &'a [u8]), LoadError> {
        if frame.len() < FRAME_OVERHEAD || frame.len() > FRAME_BYTES_MAX {
            return Err(self.malformed(format!("invalid size of {} bytes", frame.len())));
        }
        let (body, crc) = frame.split_at(frame.len() - 4);
        if crc32c::crc32c(body).to_le_bytes() != *crc {
            return Err(self.malformed("wrong checksum"));
        }
        let (head, payload) = body.split_at(FRAME_HEAD);
        if read_u32(&head[1..]) != payload.len() {
            return Err(self.malformed("wrong length"));
        }
        Ok((head[0], payload))
    }

    fn header(&mut self, payload: &[u8]) -> Result<(), LoadError> {
        match payload.split_first() {
            Some((&FORMAT, meta)) => self.meta = Some(Bytes::copy_from_slice(meta)),
            Some((format, _)) => {
                return Err(self.malformed(format!(
                    "unknown format {format}, this version reads format {FORMAT}"
                )));
            }
            None => return Err(self.malformed("empty header")),
        }
        Ok(())
    }

    fn record_bytes(
        &mut self,
        payload: &[u8],
        visit: &mut VisitRecord<'_>,
    ) -> Result<(), LoadError> {
        self.bytes += payload.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, payload);
        self.pending.extend_from_slice(payload);

        while let Some((bucket, key_len, value_len)) = self.record_head()? {
            let len = RECORD_HEAD + key_len + value_len;
            if self.pending.len() < len {
                break;
            }
            let mut record = self.pending.split_to(len).split_off(RECORD_HEAD).freeze();
            let key = record.split_to(key_len);
            self.check_order(bucket, &key)?;
            visit(bucket, &key, &record)?;
            self.take(bucket, key, record)?;
        }
        Ok(())
    }

    /// Bucket, key length and value length of the next record, if its head is complete.
    fn record_head(&self) -> Result<Option<(Bucket, usize, usize)>, LoadError> {
        let Some(head) = self.pending.get(..RECORD_HEAD) else {
            return Ok(None);
        };
        let (key_len, value_len) = (read_u32(&head[1..]), read_u32(&head[5..]));
        if key_len > KEY_BYTES_MAX || value_len > VALUE_BYTES_MAX {
            return Err(self.malformed(format!(
                "record with a key of {key_len} and a value of {value_len} bytes is too large"
            )));
        }
        let Some(bucket) = Bucket::from_tag(head[0]) else {
            return Err(self.malformed(format!("unknown bucket {}", head[0])));
        };
        Ok(Some((bucket, key_len, value_len)))
    }

    fn check_order(&mut self, bucket: Bucket, key: &Bytes) -> Result<(), LoadError> {
        let position = (bucket, key.clone());
        if self.last.as_ref().is_some_and(|last| *last >= position) {
            return Err(self.malformed("records are out of order"));
        }
        self.last = Some(position);
        Ok(())
    }

    fn take(&mut self, bucket: Bucket, key: Bytes, value: Bytes) -> Result<(), LoadError> {
        self.records += 1;
        let change = Change::Put(bucket, key, value);
        self.batch_bytes += change.bytes();
        self.batch.push(change);
        if self.batch_bytes >= BATCH_BYTES {
            self.write()?;
        }
        Ok(())
    }

    fn footer(&mut self, payload: &[u8]) -> Result<(), LoadError> {
        let expected = [
            &self.records.to_le_bytes()[..],
            &self.bytes.to_le_bytes(),
            &self.crc.to_le_bytes(),
        ]
        .concat();
        if !self.pending.is_empty() || payload != expected {
            return Err(self.malformed("the footer does not match the records"));
        }
        self.write()?;
        self.finished = true;
        Ok(())
    }

    fn write(&mut self) -> Result<(), LoadError> {
        self.backend.write(&self.batch)?;
        self.batch.clear();
        self.batch_bytes = 0;
        Ok(())
    }

    fn malformed(&self, what: impl Into<String>) -> LoadError {
        LoadError::Malformed {
            frame: self.frame,
            what: what.into(),
        }
    }
}
