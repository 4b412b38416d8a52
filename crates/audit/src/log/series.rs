//! [`Series`]: numbered files with lines, of which the oldest are deleted.
//!
//! Files are never renamed, so neither a log shipper nor a search can miss one.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write},
    mem,
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use parking_lot::Mutex;

use crate::{Record, line};

/// The number of files in a full series. The deletion of the oldest one frees this part of it.
const FILES_MAX: u64 = 8;

/// The size of a full buffer: about 700 records share a write.
const BUFFER_BYTES_MAX: u64 = 120 << 10;

/// The step to the next file if records are gone. The missing number shows the gap to every search.
const AFTER_GAP: u64 = 2;

pub(super) struct Series {
    dir: PathBuf,
    pub(super) name: &'static str,
    bytes_max: u64,
    /// Lines that are not written yet.
    buffer: Mutex<Vec<u8>>,
    /// `None` before the first write, and after a failed one.
    current: Mutex<Option<CurrentFile>>,
}

struct CurrentFile {
    file: File,
    path: PathBuf,
    number: u64,
    bytes: u64,
}

/// Lines that could not be written.
pub(super) struct WriteError {
    pub(super) lines: u64,
    pub(super) error: io::Error,
}

impl Series {
    pub(super) fn new(dir: &Path, name: &'static str, bytes_max: u64) -> Self {
        Self {
            dir: dir.to_owned(),
            name,
            bytes_max,
            buffer: Mutex::default(),
            current: Mutex::default(),
        }
    }

    /// Buffers a record. Returns whether the buffer is full. It always fits into a file.
    pub(super) fn append(&self, record: &Record<'_>) -> bool {
        let mut buffer = self.buffer.lock();
        line::write(record, &mut buffer);
        buffer.len() as u64 >= BUFFER_BYTES_MAX.min(self.bytes_max / FILES_MAX / 2)
    }

    /// Writes the buffer. Other threads can append meanwhile.
    pub(super) fn flush(&self) -> Result<(), WriteError> {
        let mut current = self.current.lock();
        let mut buffer = self.buffer.lock();
        if buffer.is_empty() {
            return Ok(());
        }
        let next = Vec::with_capacity(buffer.capacity());
        let lines = mem::replace(&mut *buffer, next);
        drop(buffer);
        let written = self.write(current.take(), &lines);
        *current = Some(written.map_err(|error| WriteError {
            lines: lines.iter().filter(|byte| **byte == b'\n').count() as u64,
            error,
        })?);
        Ok(())
    }

    /// Makes the written lines durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        let file = self.current.lock().as_ref().map(|it| it.file.try_clone());
        file.map_or(Ok(()), |file| file?.sync_data())
    }

    /// Continues the last file of an earlier run, unless another program has emptied it.
    pub(super) fn resume(&self) -> io::Result<()> {
        if let Some(last) = self.numbers()?.pop() {
            let is_emptied = fs::metadata(self.path(last))?.size() == 0;
            let number = if is_emptied { last + AFTER_GAP } else { last };
            *self.current.lock() = Some(self.open(number)?);
        }
        Ok(())
    }

    /// Lets a search see that another program has changed the current file.
    pub(super) fn check(&self) -> io::Result<()> {
        let mut current = self.current.lock();
        current
            .as_mut()
            .map_or(Ok(()), |it| self.leave_if_changed(it))
    }

    /// Starts a new file if a program such as logrotate has moved, truncated or deleted this one.
    fn leave_if_changed(&self, current: &mut CurrentFile) -> io::Result<()> {
        let found = fs::metadata(&current.path);
        if !found.is_ok_and(|found| found.size() == current.bytes) {
            *current = self.open(current.number + AFTER_GAP)?;
        }
        Ok(())
    }

    fn write(&self, current: Option<CurrentFile>, lines: &[u8]) -> io::Result<CurrentFile> {
        let mut current = match current {
            Some(current) => current,
            None => self.open(self.numbers()?.pop().unwrap_or(1))?,
        };
        self.leave_if_changed(&mut current)?;

        let length = lines.len() as u64;
        if current.bytes > 0 && current.bytes + length > self.bytes_max / FILES_MAX {
            current = self.open(current.number + 1)?;
        }
        if let Err(error) = current.file.write_all(lines) {
            // Half a line would stop a log shipper.
            current.file.set_len(current.bytes)?;
            return Err(error);
        }
        current.bytes += length;
        Ok(current)
    }

    /// Opens a file for appending, and makes room for it.
    fn open(&self, number: u64) -> io::Result<CurrentFile> {
        create_dir(&self.dir)?;
        let (path, mut options) = (self.path(number), OpenOptions::new());
        let options = options.read(true).append(true).create(true).mode(0o640);
        let file = options.open(&path)?;
        let bytes = cut_after_last_line(&file)?;

        let mut total = self.bytes_max / FILES_MAX;
        for older in self.numbers()?.into_iter().rev().skip(1) {
            total += fs::metadata(self.path(older))?.size();
            if total > self.bytes_max {
                fs::remove_file(self.path(older))?;
            }
        }

        Ok(CurrentFile {
            file,
            path,
            number,
            bytes,
        })
    }

    /// The numbers of the files, in ascending order. The first file of a series has the number 1.
    pub(super) fn numbers(&self) -> io::Result<Vec<u64>> {
        let number = |name: &str| {
            let name = name.strip_prefix(self.name)?.strip_prefix('-')?;
            name.strip_suffix(".jsonl")?.parse::<u32>().ok()
        };
        create_dir(&self.dir)?;
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            numbers.extend(number(&entry?.file_name().to_string_lossy()).map(u64::from));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    pub(super) fn path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{}-{number:06}.jsonl", self.name))
    }
}

/// The group may read, so that a log shipper need not be the member's user.
pub(super) fn create_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o750).create(dir)
}

/// Removes the half line that a crash can leave. Returns the size of the file.
fn cut_after_last_line(file: &File) -> io::Result<u64> {
    let (mut end, mut block) = (file.metadata()?.size(), [0; 4096]);
    while end > 0 {
        let start = end.saturating_sub(block.len() as u64);
        let block = &mut block[..(end - start) as usize];
        file.read_exact_at(block, start)?;
        end = start;
        if let Some(at) = block.iter().rposition(|byte| *byte == b'\n') {
            end += at as u64 + 1;
            break;
        }
    }
    file.set_len(end).map(|()| end)
}
