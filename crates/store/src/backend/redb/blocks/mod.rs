//! The records of [`Bucket::Key`](crate::backend::Bucket::Key), packed into blocks that fill redb's
//! pages.
//!
//! The size of a page is a power of two, so a record of 17 kB would take 32 KiB by itself. Instead,
//! the records are concatenated in the order of their keys, and cut into blocks. Each block is one
//! value of redb. A record that crosses a cut has a fragment in both blocks:
//!
//! ```text
//!   records     |  a  |      b      | c |            d            | e |
//!   blocks      |  a  | b: 0.. | b  | c | d: 0.. |   d: 900..   |d| e |
//!   position    └─── (b, 0) ───┴──── (d, 0) ─────┴── (d, 900) ──┴(e, 0)┘
//! ```
//!
//! The key of a block is the [`Position`] of its last fragment. So the record `k` begins in the first
//! block at or after `(k, 0)`.
//!
//! A block is *complete* if it has the size that the packer wants for its records. The last blocks of
//! a write are usually smaller. A later write beside them packs them again, so neither small writes
//! nor deletions leave many small blocks.
//!
//! | file | content |
//! |---|---|
//! | `position.rs`, `format.rs` | the encoding of a block's key and of its contents |
//! | `read.rs` | joins fragments to records |
//! | `write.rs` | merges changes with the blocks that they touch |
//! | `packer.rs` | chooses the sizes of new blocks |

mod format;
mod packer;
mod position;
mod read;
mod write;

pub(super) use position::{Position, TABLE};
pub(super) use read::{get, scan};
pub(super) use write::write;
