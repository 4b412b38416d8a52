//! The incarnations of the other members: a random number for each data directory (see
//! [`crate::identity`]).

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use catena_runtime::Disk;
use catena_store::codec;
use parking_lot::Mutex;

use crate::{
    Remedy, StartError,
    data_dir::small_file::{read_small, replace},
};

/// Number of members from which on the removed ones are dropped from the file. It is far more than
/// any cluster has, and keeps the file far below the size that is read at the start.
const MEMBERS_MAX: usize = 1024;

/// The incarnation that each member had at its first handshake, kept in a small file.
pub(super) struct Incarnations {
    disk: Arc<dyn Disk>,
    file: PathBuf,
    known: Mutex<BTreeMap<u64, u64>>,
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IncarnationCheck {
    /// The member has no recorded incarnation.
    Unknown,
    /// The member has the same data directory as before.
    Matches,
    /// The member has another data directory: it has lost its data.
    Differs,
}

impl Incarnations {
    /// Reads the file, if it exists.
    pub(super) fn open(disk: Arc<dyn Disk>, file: PathBuf) -> Result<Self, StartError> {
        let known = match disk.exists(&file) {
            false => BTreeMap::new(),
            true => codec::decode(&read_small(disk.as_ref(), &file)?).map_err(|error| {
                StartError::DataDir {
                    path: file.clone(),
                    what: format!(
                        "the record of the other members' data directories is damaged ({error}); \
                         if none of them has lost its data, remove the file, it is created again: \
                         `rm '{}'`",
                        file.display()
                    ),
                    remedy: Remedy::SEE_MESSAGE,
                }
            })?,
        };

        Ok(Self {
            disk,
            file,
            known: Mutex::new(known),
        })
    }

    /// Compares an incarnation with the recorded one.
    pub(super) fn check(&self, id: u64, incarnation: u64) -> IncarnationCheck {
        match self.known.lock().get(&id) {
            None => IncarnationCheck::Unknown,
            Some(known) if *known == incarnation => IncarnationCheck::Matches,
            Some(_) => IncarnationCheck::Differs,
        }
    }

    /// The recorded incarnation of a member.
    pub(super) fn of(&self, id: u64) -> Option<u64> {
        self.known.lock().get(&id).copied()
    }

    /// Whether the member has a recorded incarnation.
    pub(super) fn is_known(&self, id: u64) -> bool {
        self.known.lock().contains_key(&id)
    }

    /// Records the incarnation of a new member durably. `present` are the current members. Blocks
    /// in disk calls, briefly and once for each member.
    pub(super) fn record(
        &self,
        id: u64,
        incarnation: u64,
        present: &[u64],
    ) -> Result<(), StartError> {
        let mut known = self.known.lock();
        // If the write fails, the next contact with the member repeats it.
        let mut updated = known.clone();
        if updated.len() >= MEMBERS_MAX {
            // The ids of removed members are refused without a recorded incarnation.
            updated.retain(|member, _| present.contains(member));
        }
        updated.entry(id).or_insert(incarnation);
        replace(self.disk.as_ref(), &self.file, &codec::encode(&updated))?;
        *known = updated;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use catena_runtime::Runtime;

    use super::*;

    #[test]
    fn removed_members_do_not_fill_the_file() {
        let disk = Runtime::system().disk;
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("peers");
        let members: BTreeMap<u64, u64> = (0..MEMBERS_MAX as u64).map(|id| (id, 1)).collect();
        replace(disk.as_ref(), &file, &codec::encode(&members)).unwrap();

        let incarnations = Incarnations::open(disk.clone(), file.clone()).unwrap();
        incarnations.record(5000, 1, &[7, 5000]).unwrap();

        let reopened = Incarnations::open(disk, file).unwrap();
        let expected = BTreeMap::from([(7, 1), (5000, 1)]);
        assert_eq!(*reopened.known.lock(), expected);
    }
}
