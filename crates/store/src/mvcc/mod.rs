//! Multi-version concurrency control (MVCC), as in etcd: every version of a key is kept until a
//! compaction removes it, so a reader works on the state of one revision while writers continue.
//!
//! # Revisions
//!
//! The store has one counter, the *main revision*. A fresh store is at revision 1. Each command
//! that changes at least one key raises the counter by one. All changes of that command share the
//! new main revision and are numbered by their *sub-revision*, from 0. `4.1` is the second change
//! of the command that created revision 4.
//!
//! # Records, versions and generations
//!
//! Each change writes one immutable *record* under its [`Revision`]: the key-value pair after the
//! change, or a *tombstone* if the key was deleted. Two structures lead to the records:
//!
//! - [`KeyIndex`] maps a key to the revisions of its versions. It is always in memory as a whole.
//! - [`RecordStore`] maps a revision to its record. Recent records are in memory, the others in the
//!   storage engine.
//!
//! A *generation* of a key is its life from creation to deletion. A put on a key that does not
//! exist begins a generation: `create_revision` is the revision of that put, and `version` is 1.
//! Each further put raises `version` by one. A tombstone ends the generation.
//!
//! # Reading
//!
//! A read at revision `r` takes, for each key, the newest version whose main revision is at most
//! `r`. The key does not exist at `r` if there is no such version or if it is a tombstone.
//!
//! # Compaction
//!
//! A compaction at revision `c` makes reads below `c` fail and deletes the records that no later
//! read needs. Of the versions at or below `c` it keeps the newest one of each key. If that version
//! is a tombstone, it is kept only if it was written at `c` itself: a watch that starts at `c` must
//! still see the deletion.
//!
//! # Example
//!
//! `5.0†` is a tombstone. The records are in the storage engine, or in memory until the next batch is
//! written.
//!
//! ```text
//! command                  key index afterwards                    records afterwards
//! ───────────────────────  ──────────────────────────────────────  ─────────────────────────────────────
//! put a=1                  a: 2.0                                  2.0 a=1
//! put a=2                  a: 2.0 3.0                              2.0 a=1, 3.0 a=2
//! txn (put a=3, put b=1)   a: 2.0 3.0 4.0         b: 4.1           2.0 a=1, 3.0 a=2, 4.0 a=3, 4.1 b=1
//! delete a                 a: 2.0 3.0 4.0 5.0†    b: 4.1           …, 4.1 b=1, 5.0† a
//! put a=4                  a: 2.0 … 5.0† 6.0      b: 4.1           …, 4.1 b=1, 5.0† a, 6.0 a=4
//! compact 5                a: 5.0† 6.0            b: 4.1           4.1 b=1, 5.0† a, 6.0 a=4
//! compact 6                a: 6.0                 b: 4.1           4.1 b=1, 6.0 a=4
//! ```
//!
//! Before the compactions, a read of `a` at revision 3 gives `2` (`create_revision` 2, `version`
//! 2), at revision 5 nothing, and at revision 6 `4` (`create_revision` 6, `version` 1). After
//! `compact 5`, a read at revision 4 fails, although the record of `b` from revision 4 is still
//! there: `b` has that value at revision 5 too.

mod changes;
mod compaction;
mod hash;
mod index;
mod interval;
mod interval_cache;
mod meter;
mod page;
mod range_stream;
mod read_view;
mod records;
mod revision;
mod txn;
mod write_txn;

pub(crate) use changes::CHUNK_REVISIONS_MAX;
pub(crate) use compaction::Compaction;
pub use compaction::{CompactionSlice, ScannedSlice};
pub(crate) use hash::hash_history;
pub(crate) use index::{IndexBuilder, Key, KeyIndex, KeyVersion};
pub(crate) use interval::{Interval, IntervalEnd};
pub use meter::{ReadCost, ReadMeter};
pub(crate) use range_stream::RangeCursor;
pub(crate) use read_view::{ReadView, has_revision_filters};
pub(crate) use records::{EngineView, Layer, RecordRef, RecordStore};
pub(crate) use revision::Revision;
pub(crate) use txn::read_only_txn;
pub(crate) use write_txn::{KeyChange, WriteTxn};
