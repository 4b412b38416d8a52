//! Recovery: opens the log in a directory, and creates one if there is none.

use std::{path::Path, sync::Arc};

use catena_runtime::{Disk, File, OpenMode, Runtime};

use super::scan::{LoadedSegment, SegmentScan};
use crate::{
    Error, Options, TornTail,
    log_state::LogState,
    read::Index,
    segment::{self, LogPosition, Segment, SegmentHeader},
};

const LOCK_NAME: &str = "lock";

/// A log that was recovered or created.
pub(crate) struct RecoveredLog {
    pub(crate) log_state: LogState,
    pub(crate) index: Index,
    /// Oldest first. Records are written to the last one.
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) tail: Tail,
    pub(crate) torn: Option<TornTail>,
    /// The locked lock file.
    pub(crate) lock: Arc<dyn File>,
}

/// Where the writer continues.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tail {
    pub(crate) end: LogPosition,
    pub(crate) salt: u64,
    /// Whether there are records after the last watermark.
    pub(crate) uncovered: bool,
}

/// Opens the log in `dir`, or creates an empty one.
pub(crate) fn open(
    runtime: &Runtime,
    dir: &Path,
    options: &Options,
) -> Result<RecoveredLog, Error> {
    let disk = &*runtime.disk;
    let lock = lock(disk, dir)?;
    remove_unfinished(disk, dir)?;
    let mut sequences = sequences(disk, dir)?;
    if sequences.is_empty() {
        return create_log(runtime, dir, options, lock);
    }
    let purged = split_at_gap(&mut sequences);
    let files = open_segments(disk, dir, &sequences)?;

    let mut log_state = files[0].header.log_state.clone();
    let mut index = Index::default();
    let mut scanned = None;
    for (at, file) in files.iter().enumerate() {
        // The state in a header is needed only when the segments before it are deleted. As long as
        // they exist, both must agree.
        if at > 0 && file.header.log_state != log_state {
            let what = "the segment header contradicts the segments before it";
            return Err(Error::damaged(&file.segment.path, 0, what));
        }
        let end = files.get(at + 1).map(|next| next.header.previous_end);
        let mut scan = SegmentScan::new(file);
        scan.run(end, &mut log_state, &mut index)?;
        scanned = Some(scan);
    }
    let last = files.last().zip(scanned);
    let (last, scan) = last.expect("the directory has at least one segment");
    check_missing(dir, &files[0], &log_state, &index)?;
    let (tail, torn) = scan.truncate_tail(last)?;
    disk.sync_dir(dir).map_err(Error::io("sync", dir))?;
    for sequence in purged {
        let path = segment::path(dir, sequence);
        disk.remove(&path).map_err(Error::io("remove", &path))?;
    }
    Ok(RecoveredLog {
        log_state,
        index,
        segments: files.into_iter().map(|file| file.segment).collect(),
        tail,
        torn,
        lock,
    })
}

fn lock(disk: &dyn Disk, dir: &Path) -> Result<Arc<dyn File>, Error> {
    disk.create_dir_all(dir).map_err(Error::io("create", dir))?;
    if let Some(parent) = dir.parent() {
        disk.sync_dir(parent).map_err(Error::io("sync", parent))?;
    }
    let path = dir.join(LOCK_NAME);
    let file = disk
        .open(&path, OpenMode::Create)
        .map_err(Error::io("open", &path))?;
    match file.try_lock() {
        Ok(true) => Ok(file),
        Ok(false) => Err(Error::Locked { path }),
        Err(error) => Err(Error::io("lock", &path)(error)),
    }
}

/// Deletes segments that were not finished before a crash.
fn remove_unfinished(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    for name in [segment::NEW_NAME, segment::PREALLOCATED_NAME] {
        let path = dir.join(name);
        if disk.exists(&path) {
            disk.remove(&path).map_err(Error::io("remove", &path))?;
        }
    }
    Ok(())
}

fn sequences(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, Error> {
    let names = disk.list(dir).map_err(Error::io("list", dir))?;
    let mut sequences: Vec<u64> = names
        .iter()
        .filter_map(|name| segment::parse_sequence(name))
        .collect();
    sequences.sort_unstable();
    Ok(sequences)
}

/// Keeps the newest segments without a gap in their sequence, and returns the others. Those were
/// purged, and a crash has undone part of their deletion. [`check_missing`] fails if they are
/// still needed.
fn split_at_gap(sequences: &mut Vec<u64>) -> Vec<u64> {
    let gap = sequences
        .windows(2)
        .rposition(|pair| pair[0] + 1 != pair[1])
        .map_or(0, |at| at + 1);
    let kept = sequences.split_off(gap);
    std::mem::replace(sequences, kept)
}

/// Creates the first segment of a new log.
fn create_log(
    runtime: &Runtime,
    dir: &Path,
    options: &Options,
    lock: Arc<dyn File>,
) -> Result<RecoveredLog, Error> {
    let disk = &*runtime.disk;
    let path = dir.join(segment::NEW_NAME);
    let file = segment::create(disk, &path)?;
    file.allocate(options.growth_bytes())
        .map_err(Error::io("allocate", &path))?;

    let header = SegmentHeader {
        sequence: 0,
        salt: segment::generate_salt(&*runtime.random),
        previous_end: LogPosition::default(),
        log_state: LogState::default(),
    };

    let (segment, end) = header.publish(disk, dir, file, &path)?;
    Ok(RecoveredLog {
        log_state: LogState::default(),
        index: Index::default(),
        segments: vec![segment],
        tail: Tail {
            end,
            salt: header.salt,
            uncovered: false,
        },
        torn: None,
        lock,
    })
}

fn open_segments(
    disk: &dyn Disk,
    dir: &Path,
    sequences: &[u64],
) -> Result<Vec<LoadedSegment>, Error> {
    let open = |sequence: &u64| {
        let path = segment::path(dir, *sequence);
        let file = disk
            .open(&path, OpenMode::Write)
            .map_err(Error::io("open", &path))?;
        let (header, start) = SegmentHeader::read(&*file, &path)?;
        if header.sequence != *sequence {
            let what = format!("the header belongs to segment {:016x}", header.sequence);
            return Err(Error::damaged(&path, 0, what));
        }

        let segment = Segment {
            sequence: *sequence,
            path,
            file,
        };
        Ok(LoadedSegment {
            segment: Arc::new(segment),
            header,
            start,
        })
    };
    sequences.iter().map(open).collect()
}

/// Fails if entries should exist according to the state, but are in no segment.
fn check_missing(
    dir: &Path,
    oldest: &LoadedSegment,
    log_state: &LogState,
    index: &Index,
) -> Result<(), Error> {
    match log_state.bounds {
        Some((first, _)) if index.first() != Some(first) => {
            let path = segment::path(dir, oldest.segment.sequence.wrapping_sub(1));
            let what = format!("the segment with entry {first} is missing");
            Err(Error::damaged(&path, 0, what))
        }
        _ => Ok(()),
    }
}
