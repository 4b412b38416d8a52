//! Founds a cluster only if none of its first members has data.
//!
//! An empty directory cannot tell a first start from a loss. So a founder gets no identity at first. It
//! draws its [incarnation](super::identity), and asks the other founders for their [`Standing`].
//!
//! ```text
//! A asks: B and C are empty, with the incarnations b and c  ─► A records b and c, and starts
//! B asks: A runs, and has recorded b for B                  ─► B starts
//! C loses its directory, draws c2, and asks: A has c        ─► C must be replaced
//! ```
//!
//! In both cases that start, the directory is older than the cluster, and so has forgotten nothing.

use std::{collections::BTreeMap, path::Path};

use catena_runtime::{Disk, Runtime};
use catena_store::codec;
use serde::{Deserialize, Serialize};

use super::{
    DataDirPaths,
    identity::{self, Identity},
    small_file::{io, read_small, replace},
};
use crate::StartError;

/// The incarnations of members, by their ids.
pub type Incarnations = BTreeMap<u64, u64>;

/// What a member says about its data to a founder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// It has no data, and would found the cluster with this identity.
    Founder(Identity),
    /// It has no usable data, and knows that the cluster has existed.
    Waiting,
    /// It runs, and has recorded this incarnation for the founder that asks.
    Running(Option<u64>),
}

/// Decides whether a founder may start with its identity. Returns the incarnations that it must record.
pub fn decide(own: &Identity, founders: &[u64], answers: &[Standing]) -> Option<Incarnations> {
    if is_recorded(own, answers) {
        return Some(Incarnations::new());
    }

    let incarnation_of = |id: u64| {
        answers.iter().find_map(|answer| match answer {
            Standing::Founder(other)
                if (other.cluster_id, other.member_id) == (own.cluster_id, id) =>
            {
                Some((id, other.incarnation))
            }
            Standing::Founder(_) | Standing::Waiting | Standing::Running(_) => None,
        })
    };
    let others = founders.iter().copied().filter(|id| *id != own.member_id);
    others.map(incarnation_of).collect()
}

/// Whether another member has founded the cluster with this very directory.
pub fn is_recorded(own: &Identity, answers: &[Standing]) -> bool {
    answers.contains(&Standing::Running(Some(own.incarnation)))
}

/// The incarnation of a directory without an identity. It stays the same after a restart.
pub fn draw_incarnation(runtime: &Runtime, data_dir: &Path) -> Result<u64, StartError> {
    let (disk, paths) = (runtime.disk.as_ref(), DataDirPaths::new(data_dir));
    let path = paths.incarnation();
    if disk.exists(&path)
        && let Ok(incarnation) = codec::decode(&read_small(disk, &path)?)
    {
        return Ok(incarnation);
    }
    let incarnation = runtime.random.next_u64();
    disk.create_dir_all(paths.member())
        .map_err(|error| io(paths.member(), error))?;
    identity::sync_parents(disk, paths.member())?;
    replace(disk, &path, &codec::encode(&incarnation))?;
    Ok(incarnation)
}

/// Gives an empty directory its identity.
pub fn settle(
    disk: &dyn Disk,
    data_dir: &Path,
    own: &Identity,
    others: &Incarnations,
) -> Result<(), StartError> {
    let paths = DataDirPaths::new(data_dir);
    disk.create_dir_all(paths.member())
        .map_err(|error| io(paths.member(), error))?;
    replace(disk, &paths.peers(), &codec::encode(others))?;
    identity::write(disk, data_dir, own, 0)
}

/// Deletes the drawn incarnation before the member votes. If that file outlived the log, the member
/// would start under its old id.
pub(crate) fn finish(disk: &dyn Disk, paths: &DataDirPaths) -> Result<(), StartError> {
    let path = paths.incarnation();
    if disk.exists(&path) {
        let removed = disk
            .remove(&path)
            .and_then(|()| disk.sync_dir(paths.member()));
        removed.map_err(|error| io(&path, error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Standing::*, *};

    #[test]
    fn founder_starts_only_with_a_directory_that_is_older_than_the_cluster() {
        let of = |cluster_id, member_id| Identity {
            cluster_id,
            member_id,
            incarnation: 10 * member_id,
        };
        let decide = |answers: &[Standing]| decide(&of(7, 1), &[1, 2, 3], answers);

        let second = Founder(of(7, 2));
        assert_eq!(
            decide(&[second, Founder(of(7, 3))]),
            Some([(2, 20), (3, 30)].into())
        );
        assert_eq!(decide(&[Running(Some(10))]), Some([].into()));

        for third in [
            second,
            Founder(of(8, 3)),
            Waiting,
            Running(None),
            Running(Some(11)),
        ] {
            assert_eq!(decide(&[second, third]), None, "{third:?}");
        }
    }
}
