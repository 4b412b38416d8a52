//! The content of a file: current, durable, and the changes in between.

use std::sync::Arc;

use super::Crash;
use crate::sim::{Event, SimRng, count_event};

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

#[derive(Clone)]
pub(super) enum Change {
    Write { offset: usize, data: Vec<u8> },
    SetLen(usize),
}

impl Change {
    fn apply(&self, content: &mut Arc<Vec<u8>>) {
        match self {
            // When a log is opened, its tail is written again.
            Self::Write { offset, data }
                if content.get(*offset..offset + data.len()) == Some(data) => {}
            Self::Write { offset, data } => {
                let content = Arc::make_mut(content);
                if content.len() < offset + data.len() {
                    content.resize(offset + data.len(), 0);
                }
                content[*offset..offset + data.len()].copy_from_slice(data);
            }
            Self::SetLen(len) => Arc::make_mut(content).resize(*len, 0),
        }
    }

    /// Truncates the write at a random byte.
    fn tear(&mut self, rng: &SimRng) {
        if let Self::Write { data, .. } = self {
            let left = rng.below(data.len() as u64 + 1) as usize;
            if (1..data.len()).contains(&left) {
                count_event(Event::TornWrite);
            }
            data.truncate(left);
        }
    }

    /// Splits the write into sectors.
    fn sectors(self) -> Vec<Self> {
        let Self::Write { mut offset, data } = self else {
            return vec![self];
        };

        let mut sectors = Vec::new();
        let mut rest = &data[..];
        while !rest.is_empty() {
            let fits = SECTOR_BYTES - offset % SECTOR_BYTES;
            let (sector, behind) = rest.split_at(fits.min(rest.len()));
            sectors.push(Self::Write {
                offset,
                data: sector.to_vec(),
            });
            offset += sector.len();
            rest = behind;
        }
        sectors
    }
}

/// The bytes are copied on write, because the checks take hundreds of images in a run.
#[derive(Default)]
pub(super) struct FileContent {
    pub(super) current: Arc<Vec<u8>>,
    pub(super) durable: Arc<Vec<u8>>,
    pending: Vec<Change>,
    pub(super) locked: bool,
}

impl FileContent {
    pub(super) fn change(&mut self, change: Change) {
        change.apply(&mut self.current);
        self.pending.push(change);
    }

    /// Whether the whole content is durable.
    pub(super) fn is_durable(&self) -> bool {
        self.pending.is_empty()
    }

    /// Describes the pending changes for the trace.
    pub(super) fn describe_pending(&self) -> String {
        let bytes = self.pending.iter().map(|change| match change {
            Change::Write { data, .. } => data.len(),
            Change::SetLen(_) => 0,
        });
        format!(
            "{} bytes in {} changes",
            bytes.sum::<usize>(),
            self.pending.len()
        )
    }

    /// Makes all changes durable.
    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// Applies a crash of this kind.
    pub(super) fn crash(&mut self, crash: Crash, rng: &SimRng) {
        self.locked = false;
        match crash {
            Crash::Kill => return,
            Crash::Power => {
                let keep = rng.below(self.pending.len() as u64 + 1) as usize;
                if keep < self.pending.len() {
                    count_event(Event::UnsyncedLost);
                }
                self.pending.truncate(keep);
                if let Some(last) = self.pending.last_mut() {
                    last.tear(rng);
                }
                self.sync();
            }
            Crash::Reordered => {
                let pending = self.pending.drain(..).flat_map(Change::sectors);
                let mut pending: Vec<_> = pending.map(|change| (change, rng.once_in(2))).collect();
                // A later sector is always kept without an earlier one: `Power` covers the other cases.
                let is_in_order = pending.is_sorted_by_key(|(_, kept)| !kept);
                if let [first, .., last] = &mut pending[..] {
                    if is_in_order {
                        (first.1, last.1) = (false, true);
                    }
                    count_event(Event::SectorsReordered);
                }

                let kept = pending.into_iter().filter(|(_, kept)| *kept);
                self.pending = kept.map(|(change, _)| change).collect();
                self.sync();
            }
        }
        self.current.clone_from(&self.durable);
    }

    /// A copy of the durable content.
    pub(super) fn image(&self) -> Self {
        Self {
            current: self.durable.clone(),
            durable: self.durable.clone(),
            ..Self::default()
        }
    }

    /// Applies a failed sync: readers still see the changes, but they never become durable.
    pub(super) fn drop_pending(&mut self) {
        self.pending.clear();
    }
}
