//! Cuts a sequence of records into blocks.

use std::collections::VecDeque;

use ::redb::Error;
use bytes::Bytes;

use super::{
    format::{self, BLOCK_HEADER_BYTES, FRAGMENT_HEADER_BYTES, Fragment},
    position::{Position, Table},
};

/// The smallest page of redb.
const PAGE_BYTES_MIN: usize = 4 << 10;

/// A block gets the smallest page that holds this many fragments. Then four of five records are in
/// one block, and the read of a small record does not copy much else.
const FRAGMENTS_WANTED: usize = 5;

/// The largest page that several records share. A disk reads it about as fast as the smallest.
const SHARED_PAGE_BYTES_MAX: usize = 32 << 10;

/// The largest page for a part of one record. Cloud disks count a read of this size as one operation.
const PAGE_BYTES_MAX: usize = 256 << 10;

/// Less room at the end of a page is not worth a second read for the record that would begin there.
const ROOM_BYTES_MIN: usize = 32;

/// What a page needs besides the block and its last key: redb's header, the two lengths of the pair,
/// and the offset in the [`Position`].
const PAGE_OVERHEAD_BYTES: usize = 16;

/// Consecutive fragments that are not in a block yet.
#[derive(Default)]
pub(super) struct Packer {
    queue: VecDeque<Fragment<Bytes>>,
    buffer: Vec<u8>,
}

/// Where the next block ends.
#[derive(Clone, Copy)]
struct Cut {
    /// The size to which the block is padded, including [`PAGE_OVERHEAD_BYTES`]; 0 for no padding.
    page_bytes: usize,
    fragments: usize,
    /// How much of the last fragment's data fits.
    last_bytes: usize,
}

impl Cut {
    fn is_complete(self) -> bool {
        self.page_bytes >= SHARED_PAGE_BYTES_MAX
            || self.page_bytes >= PAGE_BYTES_MIN && self.fragments >= FRAGMENTS_WANTED
    }
}

impl Packer {
    /// Adds the next fragment.
    pub(super) fn push(&mut self, fragment: Fragment<Bytes>) {
        match self.queue.back_mut() {
            // Only the fragments at the two ends of a block may be parts of records.
            Some(last) if last.remaining > 0 => {
                last.data = [&last.data[..], &fragment.data].concat().into();
                last.remaining = fragment.remaining;
            }
            _ => self.queue.push_back(fragment),
        }
    }

    /// Writes the blocks that are complete.
    pub(super) fn write_complete(&mut self, table: &mut Table<'_>) -> Result<(), Error> {
        while let Some(cut) = self.next_cut().filter(|cut| cut.is_complete()) {
            self.write(cut, table)?;
        }
        Ok(())
    }

    /// Writes all fragments. Only the last block may leave room in its page.
    pub(super) fn finish(&mut self, table: &mut Table<'_>) -> Result<(), Error> {
        while let Some(last) = self.queue.back() {
            let rest = Cut {
                page_bytes: 0,
                fragments: self.queue.len(),
                last_bytes: last.data.len(),
            };
            self.write(self.next_cut().unwrap_or(rest), table)?;
        }
        Ok(())
    }

    /// The best cut that fills a page.
    fn next_cut(&self) -> Option<Cut> {
        let first_bytes = self.queue.front()?.data.len();
        let page_bytes_max = first_bytes.clamp(SHARED_PAGE_BYTES_MAX, PAGE_BYTES_MAX);
        let mut cut = self.fill(PAGE_BYTES_MIN)?;
        while cut.fragments < FRAGMENTS_WANTED && cut.page_bytes * 2 <= page_bytes_max {
            match self.fill(cut.page_bytes * 2) {
                Some(larger) => cut = larger,
                None => break,
            }
        }
        Some(cut)
    }

    /// The cut that fills a page of this size; `None` if there are not enough data.
    fn fill(&self, page_bytes: usize) -> Option<Cut> {
        let mut used = PAGE_OVERHEAD_BYTES + BLOCK_HEADER_BYTES;
        let mut previous = None;
        for (fragment, fragments) in self.queue.iter().zip(1..) {
            used += FRAGMENT_HEADER_BYTES + fragment.key.len();

            // The last key is also in the position of the block.
            let room = page_bytes.saturating_sub(used + fragment.key.len());
            if room < ROOM_BYTES_MIN {
                return previous;
            }

            let cut = Cut {
                page_bytes,
                fragments,
                last_bytes: fragment.data.len().min(room),
            };
            if cut.last_bytes == room {
                return Some(cut);
            }
            used += cut.last_bytes;
            previous = Some(cut);
        }
        None
    }

    fn write(&mut self, cut: Cut, table: &mut Table<'_>) -> Result<(), Error> {
        let mut fragments: Vec<_> = self.queue.drain(..cut.fragments).collect();
        let last = &mut fragments[cut.fragments - 1];
        if cut.last_bytes < last.data.len() {
            let rest = Fragment {
                key: last.key.clone(),
                data: last.data.split_off(cut.last_bytes),
                offset: last.offset + cut.last_bytes as u32,
                remaining: last.remaining,
            };
            last.remaining += rest.data.len() as u32;
            self.queue.push_front(rest);
        }

        let last = &fragments[cut.fragments - 1];
        let (key, offset) = (&last.key[..], last.offset);
        self.buffer.clear();
        format::encode(&fragments, cut.is_complete(), &mut self.buffer);

        // redb never adds a neighbour to a page that one pair fills, which would double the page.
        if let Some(padded) = cut.page_bytes.checked_sub(PAGE_OVERHEAD_BYTES + key.len()) {
            self.buffer.resize(padded, 0);
        }
        table.insert(Position { key, offset }, &self.buffer[..])?;
        Ok(())
    }
}
