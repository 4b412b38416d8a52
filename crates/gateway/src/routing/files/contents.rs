//! [`Contents`]: what only the bytes of a file tell.

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    sync::LazyLock,
};

use quick_cache::sync::Cache;

/// No more of a file is read, because that happens on the thread of the connection.
const BYTES_MAX: u64 = 2 << 20;

/// The results for recent files, by device, inode, size and the time of the last change. No program can
/// set that time.
static KNOWN: LazyLock<Cache<[u64; 5], Contents>> = LazyLock::new(|| Cache::new(10_000));

#[derive(Clone, Copy)]
pub(super) struct Contents {
    /// `None` for a large file.
    pub(super) checksum: Option<u32>,
    /// Whether it is UTF-8, but not ASCII. Pages in other encodings name them in their text.
    pub(super) needs_charset: bool,
}

impl Contents {
    pub(super) fn of(file: &File, metadata: &Metadata) -> io::Result<Self> {
        let [seconds, nanos] = [metadata.ctime(), metadata.ctime_nsec()].map(i64::cast_unsigned);
        let version = [
            metadata.dev(),
            metadata.ino(),
            metadata.len(),
            seconds,
            nanos,
        ];
        KNOWN.get_or_insert_with(&version, || Self::read(file, metadata.len()))
    }

    fn read(file: &File, size: u64) -> io::Result<Self> {
        let mut bytes = vec![0; size.min(BYTES_MAX) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        let mut crc = flate2::Crc::new();
        crc.update(&bytes);

        let is_whole = size <= BYTES_MAX;
        let needs_charset = match str::from_utf8(&bytes) {
            Ok(text) => !is_whole || !text.is_ascii(),
            // The last character may be cut off.
            Err(error) => !is_whole && error.error_len().is_none(),
        };
        Ok(Self {
            checksum: is_whole.then(|| crc.sum()),
            needs_charset,
        })
    }
}
