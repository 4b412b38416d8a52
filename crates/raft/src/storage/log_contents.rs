//! Reads the log of a member that does not run: for its start, and for tests that check what a disk
//! has kept.

use std::{collections::BTreeSet, path::Path};

use bytes::Bytes;
use catena_runtime::Runtime;
use catena_store::Position;
use catena_wal::Wal;

use crate::{
    StartError, VoteRecord,
    data_dir::DataDirPaths,
    history::LogOrder,
    storage::position,
    types::{LogId, Vote},
    wire,
};

/// The contents of a log.
#[derive(Clone, Debug, Default)]
pub struct LogContents {
    /// The last vote.
    pub vote: Option<VoteRecord>,
    /// The last purged entry.
    pub purged: Option<Position>,
    /// The entries in order, without gaps.
    pub entries: Vec<LoggedEntry>,
}

/// A log entry.
#[derive(Clone, Debug)]
pub struct LoggedEntry {
    /// Its position.
    pub position: Position,
    /// Its commands, encoded.
    pub commands: Bytes,
    /// The voters from this entry on, if it changes them.
    pub voters: Option<BTreeSet<u64>>,
}

impl LogContents {
    /// Reads the log in `data_dir`. This opens the log as the member itself does: it repairs what a
    /// crash has left and takes the lock. So use it on a copy, not while the member runs. Blocks in
    /// disk calls.
    pub fn read(runtime: &Runtime, data_dir: &Path) -> Result<Self, StartError> {
        let dir = DataDirPaths::new(data_dir).wal();
        let (wal, recovered) = Wal::open(runtime, &dir, catena_wal::Options::default())?;
        let mut contents = Self {
            vote: recovered.vote.as_deref().map(vote_record).transpose()?,
            purged: recovered
                .purge
                .map(|(_, mark)| decode_position(&mark))
                .transpose()?,
            entries: Vec::new(),
        };

        let end = recovered.last.map_or(0, |last| last + 1);
        let mut next = recovered.first.unwrap_or(end);
        while next < end {
            for (index, data) in wal.read(next, end, usize::MAX)? {
                contents.entries.push(logged(index, data)?);
                next = index + 1;
            }
        }
        Ok(contents)
    }

    /// Whether the log has the entry, or has purged it after a snapshot.
    pub fn holds(&self, position: Position) -> bool {
        if self
            .purged
            .is_some_and(|purged| purged.index >= position.index)
        {
            return true;
        }
        let first = self.entries.first().map_or(0, |entry| entry.position.index);
        let offset = position.index.checked_sub(first);
        let entry = offset.and_then(|offset| self.entries.get(offset as usize));
        entry.is_some_and(|entry| entry.position == position)
    }

    /// The position of the last entry, which may be purged.
    pub fn last(&self) -> Option<Position> {
        let last = self.entries.last().map(|entry| entry.position);
        last.or(self.purged)
    }
}

/// How far a log that was just opened has come. Blocks in disk calls.
pub(crate) fn read_order(wal: &Wal, applied: Option<Position>) -> Result<LogOrder, StartError> {
    let mut appended = wal
        .purged()
        .map(|(_, mark)| decode_position(&mark))
        .transpose()?;
    if let Some(last) = wal.bounds().1
        && let Some((index, data)) = wal.read(last, last + 1, 0)?.pop()
    {
        appended = Some(logged(index, data)?.position);
    }

    let vote = wal.vote().map(|vote| wire::decode(&vote));
    let commit = wal.commit().filter(|commit| !commit.is_empty());
    Ok(LogOrder {
        vote: vote.transpose().map_err(malformed)?,
        appended,
        committed: commit
            .as_deref()
            .map(decode_position)
            .transpose()?
            .max(applied),
        applied,
    })
}

impl VoteRecord {
    pub(crate) fn of(vote: &Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            candidate: vote.leader_id.voted_for,
            elected: vote.committed,
        }
    }
}

fn malformed(error: wire::DecodeError) -> StartError {
    StartError::Raft(format!("log record {error}"))
}

fn vote_record(vote: &[u8]) -> Result<VoteRecord, StartError> {
    let vote = wire::decode(vote).map_err(malformed)?;
    Ok(VoteRecord::of(&vote))
}

fn decode_position(mark: &[u8]) -> Result<Position, StartError> {
    let log_id: LogId = wire::decode(mark).map_err(malformed)?;
    Ok(position(&log_id))
}

fn logged(index: u64, data: Bytes) -> Result<LoggedEntry, StartError> {
    let entry = wire::decode_entry(index, data).map_err(malformed)?;
    let membership = entry.payload.membership.as_deref();
    Ok(LoggedEntry {
        position: position(&entry.log_id),
        voters: membership.map(|membership| membership.voter_ids().collect()),
        commands: entry.payload.commands.0,
    })
}
