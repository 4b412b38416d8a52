//! redb, the default engine: one file of checksummed pages, written copy-on-write.
//!
//! There is one table per bucket, and one more table that counts the stored pairs and bytes. The
//! records of keys are packed into [`blocks`].
//!
//! A file of format 1 has no blocks, and is read and written as it is. Every new file has blocks, so
//! a defragmentation is the migration.
//!
//! Each batch is one transaction with one fsync (redb's one-phase commit). After a crash, the
//! checksums tell whether the last commit is complete, so every page is verified at start. A clean
//! start verifies them too: otherwise redb would trust pages that the disk has damaged, or panic on
//! them.
//!
//! redb's own `compact()` is not used, because it fails while a read transaction is open.

mod blocks;
mod engine;
mod failed_sync;
mod storage;
mod usage;
mod view;

pub(super) use engine::{FILE, Redb};
