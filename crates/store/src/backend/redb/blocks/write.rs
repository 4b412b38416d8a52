//! Applies changes to the blocks.
//!
//! A *run* is a sequence of adjacent blocks that are changed or incomplete. Its blocks are removed one
//! by one, and their remaining fragments go to the packer, together with the new records.

use std::collections::VecDeque;

use ::redb::{Error, ReadableTable};
use bytes::Bytes;

use super::{
    format::{Block, Fragment, KEY_BYTES_MAX},
    packer::Packer,
    position::{Position, Table},
};
use crate::backend::{Change, redb::usage::Usage};

/// Applies changes of records. If a key has several changes, the last one counts.
pub(crate) fn write(
    table: Table<'_>,
    mut changes: Vec<&Change>,
    usage: &mut Usage,
) -> Result<(), Error> {
    changes.reverse();
    changes.sort_by_key(|change| change.key().1);
    changes.dedup_by_key(|change| change.key().1);
    let mut merge = Merge {
        table,
        changes: changes.into(),
        packer: Packer::default(),
        usage,
    };
    while let Some(key) = merge.next_key() {
        merge.rewrite_run(key)?;
    }
    Ok(())
}

struct Merge<'a, 'table> {
    table: Table<'table>,
    /// The changes that are not applied yet, in ascending order.
    changes: VecDeque<&'a Change>,
    packer: Packer,
    usage: &'a mut Usage,
}

/// An owned [`Position`].
struct Cursor {
    key: Vec<u8>,
    offset: u32,
}

impl Cursor {
    fn at(Position { key, offset }: Position<'_>) -> Self {
        let key = key.to_vec();
        Self { key, offset }
    }

    fn position(&self) -> Position<'_> {
        let (key, offset) = (&self.key[..], self.offset);
        Position { key, offset }
    }
}

impl<'a> Merge<'a, '_> {
    fn next_key(&self) -> Option<&'a [u8]> {
        self.changes.front().map(|change| &change.key().1[..])
    }

    /// Rewrites the run that contains `key`.
    fn rewrite_run(&mut self, key: &[u8]) -> Result<(), Error> {
        let mut cursor = self.start_of_run(key)?;
        while let Some((next, is_complete)) = self.first_block_from(&cursor)? {
            let is_changed = self.next_key().is_some_and(|key| key <= &next.key[..]);
            if is_complete && !is_changed {
                return self.packer.finish(&mut self.table);
            }
            cursor = self.merge_block(next)?;
            self.packer.write_complete(&mut self.table)?;
        }
        for change in self.changes.drain(..) {
            add(change, &mut self.packer, self.usage)?;
        }
        self.packer.finish(&mut self.table)
    }

    fn start_of_run(&self, key: &[u8]) -> Result<Cursor, Error> {
        let mut start = Cursor::at(Position::start_of(key));
        for pair in self.table.range(..Position::start_of(key))?.rev() {
            let (position, block) = pair?;
            if Block::parse(block.value())?.is_complete {
                break;
            }
            start = Cursor::at(position.value());
        }
        Ok(start)
    }

    /// The position of the next block, and whether the block is complete.
    fn first_block_from(&self, cursor: &Cursor) -> Result<Option<(Cursor, bool)>, Error> {
        let Some(pair) = self.table.range(cursor.position()..)?.next() else {
            return Ok(None);
        };
        let (position, block) = pair?;
        let is_complete = Block::parse(block.value())?.is_complete;
        Ok(Some((Cursor::at(position.value()), is_complete)))
    }

    /// Moves a block to the packer, with the changes up to its end. Returns the position of that end:
    /// all new blocks are before it, and all other old blocks at or after it.
    fn merge_block(&mut self, mut cursor: Cursor) -> Result<Cursor, Error> {
        let removed = self.table.remove(cursor.position())?;
        let mut block = Block::parse(removed.as_ref().map_or(&[], |block| block.value()))?;
        let changes = &mut self.changes;
        while let Some(old) = block.next_fragment()? {
            while let Some(change) = changes.pop_front_if(|next| next.key().1[..] < *old.key) {
                add(change, &mut self.packer, self.usage)?;
            }

            let end = old.offset.saturating_add(old.data.len() as u32);
            cursor.offset = if old.remaining > 0 { end } else { u32::MAX };
            match changes.front().filter(|next| next.key().1 == old.key) {
                None => self.packer.push(Fragment {
                    key: Bytes::copy_from_slice(old.key),
                    data: Bytes::copy_from_slice(old.data),
                    offset: old.offset,
                    remaining: old.remaining,
                }),
                // The change stays pending, so that the run includes the rest of the old record.
                Some(_) if old.remaining > 0 => {}
                Some(change) => {
                    self.usage.remove(old.key.len() + end as usize);
                    add(change, &mut self.packer, self.usage)?;
                    changes.pop_front();
                }
            }
        }
        Ok(cursor)
    }
}

/// Adds the record of a put.
fn add(change: &Change, packer: &mut Packer, usage: &mut Usage) -> Result<(), Error> {
    let Change::Put(_, key, value) = change else {
        return Ok(());
    };
    if key.len() > KEY_BYTES_MAX || value.len() >= u32::MAX as usize {
        return Err(Error::ValueTooLarge(change.bytes()));
    }
    usage.add(change.bytes());
    packer.push(Fragment {
        key: key.clone(),
        data: value.clone(),
        offset: 0,
        remaining: 0,
    });
    Ok(())
}
