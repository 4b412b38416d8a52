//! Reads etcd's write-ahead log, to find changes that its alarm does not stop.
//!
//! etcd changes users, roles and members until it is stopped, so no request can show that a copy has
//! the last change. But a change is acknowledged only when it is in the logs of a majority, and each
//! machine reads its log after its member has stopped.
//!
//! ```text
//! file    SEQUENCE-INDEX.wal, in hexadecimal; INDEX is that of its first entry
//! frame   8 bytes, little-endian: the record's length in 56 bits, then its padding in 3 bits
//! record  a protobuf message; the first ones of a file name the member, and zeros follow the last one
//! ```

use std::{
    fs::{self, File},
    io::{self, BufReader, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use prost::{
    Message,
    encoding::{DecodeContext, decode_key, skip_field},
};

/// Types of records.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;

/// The type of entries with a request. The other types change the members.
const NORMAL: i32 = 0;

/// The fields of etcd's `InternalRaftRequest` that change authentication, a user or a role.
const AUTH_CHANGES: [u32; 11] = [
    1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204,
];

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member_id: u64,
}

#[derive(Message)]
struct Entry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

/// Whether an entry after `index` asks to change users, roles or members. The request may have failed.
/// `dir` is the data directory of the member, or the directory of its log.
///
/// Fails if the log belongs to another member, or ends before `index`.
pub(super) fn has_changes_after(dir: &Path, member_id: u64, index: u64) -> Result<bool> {
    let read = || {
        let (mut last, mut has_changes) = (0, false);
        for path in files_from(dir, index)? {
            let mut file = BufReader::new(File::open(path)?);
            while let Some(record) = next_record(&mut file)? {
                if record.kind == METADATA {
                    let owner = Metadata::decode(record.data)?.member_id;
                    ensure!(
                        owner == member_id,
                        "it belongs to member {owner:x}, not to {member_id:x}"
                    );
                } else if let (ENTRY, Ok(entry)) = (record.kind, Entry::decode(record.data)) {
                    last = last.max(entry.index);
                    has_changes |= entry.index > index && is_change(entry);
                }
            }
        }

        ensure!(
            last >= index,
            "it lacks entry {index}, so the member does not use this directory"
        );
        Ok(has_changes)
    };

    read().with_context(|| {
        format!(
            "cannot read etcd's log in --etcd-data-dir {}",
            dir.display()
        )
    })
}

/// The file with the entry `index`, and the later ones.
fn files_from(dir: &Path, index: u64) -> io::Result<Vec<PathBuf>> {
    let nested = dir.join("member/wal");
    let mut files = Vec::new();
    for entry in fs::read_dir(if nested.try_exists()? { &nested } else { dir })? {
        let path = entry?.path();
        files.extend(first_index(&path).map(|first| (path, first)));
    }
    files.sort();
    let start = files.iter().rposition(|(_, first)| *first <= index);
    Ok(files.drain(start.unwrap_or(0)..).map(|it| it.0).collect())
}

fn first_index(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?.strip_suffix(".wal")?;
    u64::from_str_radix(name.split_once('-')?.1, 16).ok()
}

/// `None` at the end of the records. A killed member may have left an incomplete record there, which
/// it has not acknowledged.
fn next_record(file: &mut BufReader<File>) -> io::Result<Option<Record>> {
    let mut frame = [0; 8];
    match file.read_exact(&mut frame) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    let (length, padding) = (u64::from_le_bytes(frame) & (u64::MAX >> 8), frame[7] & 7);
    let mut bytes = Vec::new();
    file.by_ref().take(length).read_to_end(&mut bytes)?;
    file.seek_relative(padding.into())?;
    Ok(Record::decode(Bytes::from(bytes))
        .ok()
        .filter(|_| length > 0))
}

fn is_change(Entry { kind, mut data, .. }: Entry) -> bool {
    while let (NORMAL, Ok((field, wire_type))) = (kind, decode_key(&mut data)) {
        if AUTH_CHANGES.contains(&field) {
            return true;
        }
        if skip_field(wire_type, field, &mut data, DecodeContext::default()).is_err() {
            break;
        }
    }
    kind != NORMAL
}
