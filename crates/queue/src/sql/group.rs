//! [`Group`]: the state of a consumer group, which its members change under the lock of its row.

use std::{collections::BTreeMap, time::Duration};

use catena_data::{Database, FromRow, Json, Transaction, is_lease_running, row, values};
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize};

const READ: &str = "SELECT state FROM catena_queue_groups WHERE topic = ? AND name = ?";

/// A random number that identifies a member.
pub(super) type MemberId = u64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Group {
    /// The end of each member's lease, by the database's clock.
    pub(super) members: BTreeMap<MemberId, i64>,
    /// For each partition, the member that consumes it.
    pub(super) owners: Vec<Option<MemberId>>,
    /// For each partition, the offset of the first message that is not committed.
    pub(super) committed: Vec<i64>,
}

row! { struct GroupRow { name: String, state: Json<Group> } }

impl Group {
    pub(super) async fn read(database: &Database, topic: &str, name: &str) -> Result<Option<Self>> {
        let rows = database.query(READ, values![topic, name]).await?;
        rows.first().map(|row| row.json(0)).transpose()
    }

    /// The committed offsets of all groups of a topic.
    pub(super) async fn offsets(
        database: &Database,
        topic: &str,
    ) -> Result<BTreeMap<String, Vec<i64>>> {
        let read = &GroupRow::select("FROM catena_queue_groups WHERE topic = ?");
        let rows = database.query(read, values![topic]).await?;
        let rows = GroupRow::all(&rows)?.into_iter();
        Ok(rows.map(|row| (row.name, row.state.0.committed)).collect())
    }

    /// Locks the row of a group, and creates it if it is missing.
    pub(super) async fn lock(tx: &mut Transaction, topic: &str, name: &str) -> Result<Self> {
        let read = format!("{READ} {{for update}}");
        loop {
            if let Some(row) = tx.query(&read, values![topic, name]).await?.first() {
                return row.json(0);
            }
            let create = "INSERT INTO catena_queue_groups (topic, name, state) VALUES (?, ?, ?)";
            tx.insert_new(create, values![topic, name, Self::default().json()?])
                .await?;
        }
    }

    pub(super) async fn save(&self, mut tx: Transaction, topic: &str, name: &str) -> Result<()> {
        let update = "UPDATE catena_queue_groups SET state = ? WHERE topic = ? AND name = ?";
        tx.execute(update, values![self.json()?, topic, name])
            .await?;
        tx.commit().await
    }

    fn json(&self) -> Result<String> {
        serde_json::to_string(self).map_err(Error::internal)
    }

    /// Renews the lease of a member, removes the members whose leases have ended, and takes or gives
    /// up this member's partitions. A member takes a partition only when its owner has given it up or
    /// is gone.
    pub(super) fn rebalance(
        &mut self,
        member: MemberId,
        partitions: usize,
        now: i64,
        lease_ms: i64,
    ) {
        self.members.insert(member, now + lease_ms);
        let own = Duration::from_millis(lease_ms.unsigned_abs());
        self.members
            .retain(|_, end| is_lease_running(*end - now, own));
        let partitions = partitions.max(self.owners.len());
        self.owners.resize(partitions, None);
        self.committed.resize(partitions, 0);
        for (owner, intended) in self.owners.iter_mut().zip(self.members.keys().cycle()) {
            let is_taken =
                owner.is_some_and(|owner| owner != member && self.members.contains_key(&owner));
            if !is_taken {
                *owner = (*intended == member).then_some(member);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_moves_only_when_it_is_released_or_its_owner_is_gone() {
        let mut group = Group::default();
        let mut step = |member, now| {
            group.rebalance(member, 3, now, 10);
            group.owners.clone()
        };
        assert_eq!(step(1, 0), [Some(1); 3]);
        assert_eq!(step(2, 1), [Some(1); 3]);
        assert_eq!(step(1, 2), [Some(1), None, Some(1)]);
        assert_eq!(step(2, 3), [Some(1), Some(2), Some(1)]);
        assert_eq!(step(2, 11), [Some(1), Some(2), Some(1)]);
        assert_eq!(step(2, 12), [Some(2); 3]);
        assert_eq!(step(1, -3_600_000), [Some(1); 3], "the clock has gone back");
    }
}
