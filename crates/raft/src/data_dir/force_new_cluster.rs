//! `--force-new-cluster`: makes this member the only one, without asking a quorum.
//!
//! Before consensus starts, the member appends one entry in a term of its own. The entry has a
//! configuration with this member alone, and the commands that remove all others. It counts as
//! committed, and so do all entries before it: the lost majority may have acknowledged them. The
//! ids of the member and the cluster stay the same.
//!
//! The flag acts once. The file `member/forced` records a start with the flag, and a start without
//! the flag deletes the file. So a flag that stays in a unit file does not remove the members that
//! are added later.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catena_runtime::{Disk, Runtime};
use catena_store::{Command, MemberChange, Request, Store};
use catena_wal::{Record, Wal};

use super::{
    DataDirPaths,
    small_file::{io, replace},
};
use crate::{
    Remedy, StartError,
    history::HistoryGuard,
    proposals::batch::{self, BatchId},
    runtime::blocking,
    storage::{log_id, stored_membership},
    types::{self, Entry, LogId, Payload, Peer, Vote},
    wire,
};

/// Bytes of the log that are read at a time.
const READ_BYTES: usize = 1 << 20;

/// Makes the next start ignore the flag.
pub(super) fn create_marker(disk: &dyn Disk, paths: &DataDirPaths) -> Result<(), StartError> {
    replace(disk, &paths.forced(), b"")
}

/// Lets the next start with the flag act. To be called at each start without the flag.
pub(crate) fn delete_marker(disk: &dyn Disk, paths: &DataDirPaths) -> Result<(), StartError> {
    let marker = paths.forced();
    match disk.exists(&marker) {
        true => disk.remove(&marker).map_err(|error| io(&marker, error)),
        false => Ok(()),
    }
}

/// Removes all members but `own`, unless the previous start had the flag too.
pub(crate) async fn force(
    runtime: &Runtime,
    paths: &DataDirPaths,
    own: u64,
    wal: &Wal,
    store: &Store,
    guard: &HistoryGuard,
) -> Result<(), StartError> {
    let disk = runtime.disk.as_ref();
    if disk.exists(&paths.forced()) {
        tracing::warn!(
            marker = %paths.forced().display(),
            "--force-new-cluster has no effect after a restore or a start with this flag: remove \
             the flag; to force a new cluster again, delete the marker"
        );
        return Ok(());
    }

    guard.check_may_force()?;
    let stored = stored_membership(store.membership()).map_err(malformed)?;
    let mut history = History::default();
    history.configure(stored.membership());

    let (log, applied) = (wal.clone(), store.applied().map(log_id));
    let read = move || history.read(&log, applied).map(|()| history);
    let history = blocking(runtime, "read log", read).await?;
    let others: Vec<u64> = history
        .ids
        .iter()
        .copied()
        .filter(|id| *id != own)
        .collect();

    if !others.is_empty() {
        let Some(peer) = history.peers.get(&own).cloned() else {
            return Err(StartError::DataDir {
                path: paths.identity(),
                what: "this member was removed from its cluster, or has not joined it yet: use \
                       --force-new-cluster on another member"
                    .to_owned(),
                remedy: Remedy::SEE_MESSAGE,
            });
        };

        let entry = entry(own, peer, &others, next_log_id(wal, history.last)?);
        wal.write(records(wal, own, applied, &entry)).await?;
        let removed: Vec<String> = others.iter().map(|id| format!("{id:x}")).collect();
        tracing::warn!(?removed, "forced a new cluster of one member");
    }
    create_marker(disk, paths)
}

/// What the applied state and the entries after it say about the members.
#[derive(Default)]
struct History {
    /// The members of all configurations.
    ids: BTreeSet<u64>,
    /// The members of the last configuration.
    peers: BTreeMap<u64, Peer>,
    last: Option<LogId>,
}

impl History {
    fn configure(&mut self, membership: &types::Membership) {
        let peers = membership.nodes().map(|(id, peer)| (*id, peer.clone()));
        self.peers = peers.collect();
        self.ids.extend(self.peers.keys());
    }

    /// Reads the entries after `applied`. Blocks in disk calls.
    fn read(&mut self, wal: &Wal, applied: Option<LogId>) -> Result<(), StartError> {
        self.last = applied;
        let end = wal.bounds().1.map_or(0, |last| last + 1);
        let mut next = applied.map_or(0, |applied| applied.index + 1);
        while next < end {
            for (index, data) in wal.read(next, end, READ_BYTES)? {
                let entry = wire::decode_entry(index, data).map_err(malformed)?;
                if let Some(membership) = &entry.payload.membership {
                    self.configure(membership);
                }
                (self.last, next) = (Some(entry.log_id), index + 1);
            }
        }
        Ok(())
    }
}

/// The position after `last`, in a term that this member has not seen yet.
fn next_log_id(wal: &Wal, last: Option<LogId>) -> Result<LogId, StartError> {
    let vote = wal.vote().map(|vote| wire::decode::<Vote>(&vote));
    let voted = vote.transpose().map_err(malformed)?;
    let voted = voted.map_or(0, |vote| vote.leader_id.term);
    let (term, index) = last.map_or((0, 0), |last| (last.leader_id.term, last.index + 1));
    Ok(wire::log_id(term.max(voted) + 1, index))
}

fn entry(own: u64, peer: Peer, others: &[u64], log_id: LogId) -> Entry {
    // The store refuses the changes that are unnecessary, such as the promotion of a voter.
    let removals = others.iter().map(|id| MemberChange::Remove { id: *id });
    let commands: Vec<Bytes> = removals
        .chain([MemberChange::Promote { id: own }])
        .map(|change| Command::new(Request::Member(change)).encode())
        .collect();

    let unawaited = BatchId {
        proposer_id: 0,
        seq: 0,
    };
    let membership = types::membership(BTreeSet::from([own]), BTreeMap::from([(own, peer)]));
    let payload = Payload {
        commands: batch::encode(unawaited, commands.iter()),
        membership: membership.map(Into::into),
    };
    Entry { log_id, payload }
}

fn records(wal: &Wal, own: u64, applied: Option<LogId>, entry: &Entry) -> Vec<Record> {
    let vote = Vote::new_committed(entry.log_id.leader_id.term, own);
    let mut records = vec![Record::Vote(wire::encode(&vote))];
    let last = wal.bounds().1.or(wal.purged().map(|(upto, _)| upto));
    // A crash after a snapshot was installed leaves a log that ends before the applied state.
    if let Some(applied) = applied.filter(|applied| last < Some(applied.index)) {
        let (upto, mark) = (applied.index, wire::encode(&applied));
        records.push(Record::Purge { upto, mark });
    }
    let (index, data) = (entry.log_id.index, wire::encode_entry(entry));
    records.push(Record::Entry { index, data });
    records.push(Record::Commit(wire::encode(&entry.log_id)));
    records
}

fn malformed(error: wire::DecodeError) -> StartError {
    StartError::Raft(format!("stored record {error}"))
}
