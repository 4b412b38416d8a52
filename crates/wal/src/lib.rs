//! Internal: a write-ahead log: records are appended to files, and each append is durable when its callback
//! runs. The log stores entries for Raft, but does not interpret them.
//!
//! [`Wal::open`] recovers the log in a directory and starts its writer thread. [`Wal::append`]
//! returns as soon as the records can be read through every handle, and runs a callback when they
//! are durable.
//!
//! ```text
//!  append ──► queue (bounded in bytes) ──► writer: encode all queued records, one write, one sync ──► callbacks, in order
//!     │                                        │ starts a new segment     ▲ preallocated file
//!     ▼                                        ▼                          │
//!  state + cache (readable at once)       segment n, n+1, …          segment worker: zeroes the next segment, deletes purged ones
//! ```
//!
//! # Records
//!
//! All changes are [`Record`]s in one ordered stream: entries, truncations, purges, votes and
//! commit positions. After a crash, the log is a prefix of that stream. So an entry never survives
//! without the vote or the truncation before it.
//!
//! In a file, each record has a 9-byte header. Integers are little-endian, and checksums are
//! CRC-32C:
//!
//! ```text
//! body length u32 | kind u8 | checksum u32 | body
//! ```
//!
//! The checksum covers the length, the kind and the body, and it continues the checksum of the
//! record before (a rolling CRC). A record that is copied to another position therefore does not
//! verify.
//!
//! # Segments
//!
//! The log is split into files of 64 MiB by default, the segments. Their names are sequence
//! numbers: `0000000000000000.wal`, `0000000000000001.wal`, …. A segment starts with a header that
//! holds the state of the log up to there: its first and last entry, the vote, and the purge and
//! commit positions. While writes are small, the file is filled with zeros after the last record,
//! because overwriting preallocated zeros makes a sync cheaper than growing the file.
//!
//! # Group commit
//!
//! The writer takes all queued appends at once, writes them as one batch, and syncs once for all of
//! them. Appends that arrive during the sync form the next batch. So the number of syncs does not
//! grow with the number of callers.
//!
//! Every batch starts with a batch header. It is a record that holds the batch's own offset, and
//! the *watermark*: the offset up to which the segment was durable when the batch was written.
//!
//! # Example
//!
//! An empty log gets entry 1, `"hi"`, and after that entry 2, `"ho"`. The segment header ends at
//! offset 88. These are the records:
//!
//! ```text
//! offset  length       kind           checksum     body
//!     88  1c 00 00 00  01 (batch)     ec 5d a7 7e  salt, offset 88, watermark 88, checksum of the three
//!    125  0a 00 00 00  02 (entry)     47 6d d8 c8  01 00 00 00 00 00 00 00  68 69
//!    144  1c 00 00 00  01 (batch)     65 1b 3e f7  salt, offset 144, watermark 144, checksum of the three
//!    181  0a 00 00 00  02 (entry)     f6 f7 4c a7  02 00 00 00 00 00 00 00  68 6f
//!    200  00 00 00 00  …              zeros up to the end of the file
//! ```
//!
//! Recovery reads the records from the start of the segment and stops at the first one that does
//! not verify. Then it has to tell an incomplete write from damage:
//!
//! - **Torn tail.** The power failed during the second write, and only the bytes up to offset 190
//!   reached the disk. The record at 181 does not verify, and no later batch header exists. The
//!   write was never completed, so entry 2 was never reported as durable. Recovery truncates the
//!   log at 181 and opens it with entry 1. [`RecoverySummary::torn`] reports this.
//! - **Damage.** A bit of the record at 125 has flipped. That record does not verify either, but
//!   after it the batch header at 144 is intact, and its watermark says that everything up to 144
//!   was durable. Entry 1 may have been acknowledged, so dropping it would lose data. [`Wal::open`]
//!   fails with [`Error::Damaged`] and changes nothing. The same holds if a later segment exists.
//!
//! A batch header can only be found where it was written. It contains its own offset and the salt,
//! a random number of the segment, so no client can forge one in a value.
//!
//! Before the log opens, recovery writes and syncs everything after the last watermark again. A
//! sync that failed before the crash may have left pages in the operating system's cache that can
//! be read, but never reached the disk.
//!
//! # Purging
//!
//! [`Record::Purge`] drops the oldest entries. When the purge is durable, the segment worker
//! deletes the segments that hold none of the remaining entries. Nothing else is lost with them,
//! because the next segment's header repeats their state.
//!
//! # Reading
//!
//! Recent entries are in memory. Older ones are read from the segments through a sparse index with
//! one position per 64 KiB, so memory does not grow with the number of entries.
//!
//! # Failure
//!
//! The first failed write or sync is final. It is never retried, all later calls return the same
//! error, [`Wal::failed`] completes, and the process is expected to exit. The log can be opened
//! again when the cause is fixed.
//!
//! Retries and compression are deliberately absent.

mod append;
mod error;
mod log_state;
mod read;
mod record;
mod recovery;
mod segment;
mod shared;
mod timer;
mod wal;

pub use error::Error;
pub use record::Record;
pub use timer::OperationTimer;
pub use wal::{Observer, Options, RecoverySummary, TornTail, Wal};
