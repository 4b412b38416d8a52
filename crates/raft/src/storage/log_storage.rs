//! openraft's log storage on [`catena_wal`].
//!
//! Everything that openraft stores goes into one ordered stream of records. So an entry is never
//! durable without the votes and truncations before it. openraft waits until a vote is synced. An
//! append returns as soon as the entries can be read, and reports later when they are durable.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use bytes::Bytes;
use catena_runtime::Runtime;
use catena_wal::{Error, Record, Wal};
use futures_util::{Stream, stream};
use openraft::{
    LogState, RaftLogReader, entry::RaftEntry, storage::IOFlushed, storage::RaftLogStorage,
};
use tokio::sync::oneshot;

use super::{
    position,
    read_positions::{ReadPosition, ReadPositions},
};
use crate::{
    Observer, VoteRecord,
    history::HistoryGuard,
    members::SingleMember,
    replication::{CatchUpLimiter, Throttle},
    runtime::blocking,
    types::{Entry, LogId, TypeConfig, Vote},
    wire::{self, decode_entry, encode_entry},
};

/// Maximum number of bytes of entries in one append request, like etcd's `maxSizePerMsg`. A larger
/// entry is sent alone.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// Maximum number of bytes of entries that are written and synced inline, on the task of openraft.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Bytes of entries that are read ahead for apply. A follower that catches up reads its whole log
/// through this buffer.
const APPLY_BYTES_MAX: usize = 1 << 20;

/// The log of a member. Clones share the same log.
#[derive(Clone)]
pub(crate) struct LogStorage {
    runtime: Runtime,
    wal: Wal,
    single_member: Arc<SingleMember>,
    history: Arc<HistoryGuard>,
    catch_up: Arc<CatchUpLimiter>,
    /// Throttles the entries that this clone reads from files for a member that is far behind.
    throttle: Throttle,
    read_positions: ReadPositions,
    read_position: ReadPosition,
    observer: Arc<dyn Observer>,
}

impl LogStorage {
    pub(crate) fn new(
        runtime: Runtime,
        wal: Wal,
        single_member: Arc<SingleMember>,
        history: Arc<HistoryGuard>,
        catch_up: Arc<CatchUpLimiter>,
        observer: Arc<dyn Observer>,
    ) -> Self {
        let throttle = catch_up.log_throttle();
        let read_positions = ReadPositions::default();
        Self {
            read_position: read_positions.add_reader(),
            read_positions,
            runtime,
            wal,
            single_member,
            history,
            catch_up,
            throttle,
            observer,
        }
    }

    /// Reads entries of `[from, to)`: at least one, and about `bytes_max`. Returns none if the log
    /// does not have entry `from`.
    async fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        decoded(self.read_records(from, to, bytes_max).await?)
    }

    /// Like [`LogStorage::read`], but does not decode the entries.
    async fn read_records(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> io::Result<Vec<(u64, Bytes)>> {
        if from >= to {
            return Ok(Vec::new());
        }

        let records = if self.wal.is_cached(from) {
            self.wal.read(from, to, bytes_max)
        } else {
            let wal = self.wal.clone();
            blocking(&self.runtime, "read log", move || {
                wal.read(from, to, bytes_max)
            })
            .await
        };

        let records = records.map_err(io_error)?;
        match records.first() {
            // Entry `from` is purged. The log returns the first remaining entry instead, but a gap
            // must not be applied or replicated.
            Some((first, _)) if *first != from => Ok(Vec::new()),
            _ => Ok(records),
        }
    }

    async fn append_records(
        &self,
        records: Vec<Record>,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> io::Result<()> {
        self.wal.append(records, done).await.map_err(io_error)
    }

    /// Whether openraft's task should write and sync these entries itself instead of handing them
    /// to the log's thread. This saves two thread switches, but blocks the task. A single member
    /// has no messages to process in the meantime. On a follower, 64 clients would lose a tenth of
    /// their throughput, because the next entries would have to wait for the disk.
    fn writes_inline(&self, bytes: usize) -> bool {
        self.single_member.is_single() && bytes <= INLINE_BYTES_MAX
    }

    /// Appends a record without waiting for the sync. If the sync fails, every later append fails.
    async fn append_detached(&self, record: Record) -> io::Result<()> {
        self.append_records(vec![record], |_| {}).await
    }

    fn purged(&self) -> io::Result<Option<LogId>> {
        match self.wal.purged() {
            Some((_, mark)) => Ok(Some(wire::decode(&mark)?)),
            None => Ok(None),
        }
    }
}

fn io_error(error: Error) -> io::Error {
    io::Error::other(error)
}

fn decoded(records: Vec<(u64, Bytes)>) -> io::Result<Vec<Entry>> {
    let entries = records.into_iter();
    entries
        .map(|(index, data)| Ok(decode_entry(index, data)?))
        .collect()
}

/// Converts a range to `[from, to)`, limited to the last entry of the log.
fn bounds(range: &impl RangeBounds<u64>, last: Option<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(&from) => from,
        Bound::Excluded(&before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(&last) => last.saturating_add(1),
        Bound::Excluded(&to) => to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to.min(last.map_or(0, |last| last.saturating_add(1))))
}

impl<C: TypeConfig> RaftLogReader<C> for LogStorage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let (first, last) = self.wal.bounds();
        let (from, to) = bounds(&range, last);
        let mut from = from.max(first.unwrap_or(from));
        let mut entries = Vec::new();
        while from < to {
            let chunk = self.read(from, to, usize::MAX).await?;
            if chunk.is_empty() {
                break;
            }
            from += chunk.len() as u64;
            entries.extend(chunk);
        }
        Ok(entries)
    }

    /// openraft calls this for replication only, on one clone for each member. A member that is far
    /// behind waits here.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read_position.set(start);
        if self.wal.is_cached(start) {
            return self.read(start, end, REQUEST_BYTES_MAX).await;
        }
        self.throttle.wait().await;
        let records = self.read_records(start, end, REQUEST_BYTES_MAX).await?;
        self.throttle
            .sent(records.iter().map(|(_, data)| data.len()).sum());
        decoded(records)
    }

    async fn entries_stream<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = io::Result<Entry>> + Send {
        let (_, last) = self.wal.bounds();
        let (from, to) = bounds(&range, last);
        self.read_position.set(from);
        let log = self.clone();
        let ahead = Vec::new().into_iter();
        stream::try_unfold(
            (log, from, ahead),
            move |(log, from, mut ahead)| async move {
                let entry: Entry = match ahead.next() {
                    Some(entry) => entry,
                    None if from >= to => return Ok(None),
                    None => {
                        ahead = log.read(from, to, APPLY_BYTES_MAX).await?.into_iter();
                        ahead.next().ok_or_else(|| {
                            io::Error::new(
                                io::ErrorKind::InvalidData,
                                format!("entry {from} is missing in the log"),
                            )
                        })?
                    }
                };
                Ok(Some((entry, (log, from + 1, ahead))))
            },
        )
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        match self.wal.vote() {
            Some(vote) => Ok(Some(wire::decode(&vote)?)),
            None => Ok(None),
        }
    }
}

impl<C: TypeConfig> RaftLogStorage<C> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        let purged = self.purged()?;
        let last = match self.wal.bounds().1 {
            Some(last) => self
                .read(last, last + 1, 0)
                .await?
                .first()
                .map(RaftEntry::log_id),
            None => None,
        };
        Ok(LogState {
            last_purged_log_id: purged,
            last_log_id: last.or(purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        Self {
            read_position: self.read_positions.add_reader(),
            ..self.clone()
        }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.history.advance(|order| order.save_vote(*vote))?;
        let (done, synced) = oneshot::channel();
        let record = Record::Vote(wire::encode(vote));
        self.append_records(vec![record], |result| {
            // openraft may drop this future, and with it the receiver, at shutdown.
            let _shutting_down = done.send(result);
        })
        .await?;
        synced
            .await
            .unwrap_or(Err(Error::Closed))
            .map_err(io_error)?;
        self.observer.voted(VoteRecord::of(vote));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.history
            .advance(|order| order.commit(committed.as_ref().map(position)))?;
        let commit = match committed {
            Some(committed) => wire::encode(&committed),
            None => Bytes::new(),
        };
        self.append_detached(Record::Commit(commit)).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        match self.wal.commit() {
            Some(commit) if !commit.is_empty() => Ok(Some(wire::decode(&commit)?)),
            _ => Ok(None),
        }
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let mut bytes = 0;
        let mut records = Vec::new();
        for entry in entries {
            self.history
                .advance(|order| order.append(position(&entry.log_id)))?;
            self.single_member.before_append(&entry);
            let data = encode_entry(&entry);
            bytes += data.len();
            let index = entry.log_id.index;
            records.push(Record::Entry { index, data });
        }

        self.wal.release_before(self.read_positions.lowest());
        self.catch_up.record_append(bytes);
        let done = |result: Result<_, _>| callback.io_completed(result.map_err(io_error));
        if self.writes_inline(bytes) {
            let appended = self.wal.append_inline(records, done).await;
            return appended.map_err(io_error);
        }
        self.append_records(records, done).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.history
            .advance(|order| order.truncate_after(last.as_ref().map(position)))?;
        let keep_to = last.map(|last| last.index);
        self.append_detached(Record::Truncate { keep_to }).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.history.record_purge(position(&upto));
        self.append_detached(Record::Purge {
            upto: upto.index,
            mark: wire::encode(&upto),
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use catena_runtime::Clock;
    use futures_util::StreamExt;
    use openraft::entry::RaftPayload;

    use super::*;
    use crate::{
        node::NoopObserver,
        replication::tests::SleepClock,
        types::{CommittedLeaderId, Payload, TokioTypeConfig},
    };

    /// Opens a log with the entries 0 to 9.
    async fn log_of_ten(
        runtime: Runtime,
        dir: &std::path::Path,
        cache_bytes: usize,
        catch_up: Arc<CatchUpLimiter>,
    ) -> LogStorage {
        let options = catena_wal::Options {
            cache_bytes,
            ..Default::default()
        };
        let (wal, _) = Wal::open(&runtime, dir, options).unwrap();

        let entry = |index| Entry {
            log_id: LogId::new(CommittedLeaderId::new(1), index),
            payload: Payload::blank(),
        };
        let records = (0..10).map(|index| Record::Entry {
            index,
            data: encode_entry(&entry(index)),
        });
        wal.write(records.collect()).await.unwrap();

        let single_member = Arc::new(SingleMember::new(1));
        LogStorage::new(
            runtime,
            wal,
            single_member,
            HistoryGuard::lenient(dir),
            catch_up,
            Arc::new(NoopObserver),
        )
    }

    /// Returns how long a follower waits for the second of two reads, while clients write as much
    /// as is allowed.
    async fn catch_up_delay(cache_bytes: usize) -> Duration {
        let clock = Arc::new(SleepClock::default());
        let runtime = Runtime {
            clock: clock.clone(),
            ..Runtime::system()
        };

        let dir = tempfile::tempdir().unwrap();
        let catch_up = Arc::new(CatchUpLimiter::new(clock.clone(), 1000, 256 << 20));
        let mut log = log_of_ten(runtime, dir.path(), cache_bytes, catch_up.clone()).await;
        clock.sleep(Duration::from_secs(1)).await;
        catch_up.record_append(1000);

        let began = clock.now();
        for from in [0, 5] {
            let read =
                RaftLogReader::<TokioTypeConfig>::limited_get_log_entries(&mut log, from, from + 5);
            assert_eq!(read.await.unwrap().len(), 5);
        }
        clock.now() - began
    }

    #[tokio::test]
    async fn purged_entries_are_not_skipped() {
        let runtime = Runtime::system();
        let dir = tempfile::tempdir().unwrap();
        let catch_up = Arc::new(CatchUpLimiter::new(runtime.clock.clone(), 1000, 256 << 20));
        let mut log = log_of_ten(runtime, dir.path(), 1 << 20, catch_up).await;
        let upto = LogId::new(CommittedLeaderId::new(1), 4);
        RaftLogStorage::<TokioTypeConfig>::purge(&mut log, upto)
            .await
            .unwrap();
        let read = RaftLogReader::<TokioTypeConfig>::limited_get_log_entries(&mut log, 3, 10);
        assert!(read.await.unwrap().is_empty());
        let entries = RaftLogReader::<TokioTypeConfig>::entries_stream(&mut log, 3..10).await;
        let entries: Vec<io::Result<Entry>> = entries.collect().await;
        assert!(matches!(entries[..], [Err(_)]));
    }

    #[tokio::test]
    async fn only_entries_read_from_files_are_throttled() {
        assert_eq!(catch_up_delay(1 << 20).await, Duration::ZERO);
        assert!(catch_up_delay(0).await > Duration::ZERO);
    }
}
