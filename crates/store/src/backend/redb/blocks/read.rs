//! Reads records from blocks.

use std::cmp::Ordering;

use ::redb::{Error, ReadOnlyTable, ReadableTable};
use bytes::Bytes;

use super::{Position, format::Block};
use crate::backend::Visit;

type Table = ReadOnlyTable<Position<'static>, &'static [u8]>;

/// Like [`View::get`](crate::backend::View::get).
pub(crate) fn get(table: &Table, key: &[u8]) -> Result<Option<Bytes>, Error> {
    let mut value = Vec::new();
    'blocks: for pair in table.range(Position::start_of(key)..)? {
        let (_, block) = pair?;
        let mut block = Block::parse(block.value())?;
        while let Some(fragment) = block.next_fragment()? {
            match fragment.key.cmp(key) {
                Ordering::Less => continue,
                Ordering::Greater => break 'blocks,
                Ordering::Equal if fragment.offset as usize != value.len() => {
                    return Err(missing_fragment());
                }
                Ordering::Equal => {}
            }
            value.reserve_exact(fragment.data.len() + fragment.remaining as usize);
            value.extend_from_slice(fragment.data);
            if fragment.remaining == 0 {
                return Ok(Some(value.into()));
            }
        }
    }

    if value.is_empty() {
        Ok(None)
    } else {
        Err(missing_fragment())
    }
}

/// Like [`View::scan`](crate::backend::View::scan).
pub(crate) fn scan(
    table: &Table,
    from: &[u8],
    to: Option<&[u8]>,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
) -> Result<(), Error> {
    // The value of a record that has several fragments, as far as it is read.
    let mut joined = Vec::new();
    for pair in table.range(Position::start_of(from)..)? {
        let (_, block) = pair?;
        let mut block = Block::parse(block.value())?;
        while let Some(fragment) = block.next_fragment()? {
            if fragment.key < from {
                continue;
            }
            if fragment.offset as usize != joined.len() {
                return Err(missing_fragment());
            }
            if to.is_some_and(|to| fragment.key >= to) {
                return Ok(());
            }
            if fragment.remaining > 0 {
                joined.reserve(fragment.data.len() + fragment.remaining as usize);
                joined.extend_from_slice(fragment.data);
                continue;
            }

            let value = if joined.is_empty() {
                fragment.data
            } else {
                joined.extend_from_slice(fragment.data);
                &joined
            };
            if visit(fragment.key, value) == Visit::Stop {
                return Ok(());
            }
            joined.clear();
        }
    }

    match joined.is_empty() {
        true => Ok(()),
        false => Err(missing_fragment()),
    }
}

fn missing_fragment() -> Error {
    Error::Corrupted("a part of a record is missing".to_owned())
}
