//! [`SqlSubscription`]: a member of a consumer group.
//!
//! A member that is alone and has no messages is idle: it lets its lease end, and so writes nothing. Another
//! member may then take its partitions, so it checks the group before it receives messages again.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use catena_client::cadence;
use catena_data::{Database, Listener, Presence, millis};
use catena_middleware::{Error, Result};
use tokio::time::{Instant, timeout_at};

use super::{
    group::{Group, MemberId},
    heartbeat::Heartbeat,
    topics::TopicRow,
};
use crate::{
    Delivery, PARTITION_LOST, Subscription,
    queue::{BATCH_MAX, not_found},
};

/// The longest time until a member notices a change of its group.
pub(super) const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// After this many skipped checks, a member reads in any case, like other users of [`Listener::wait_for_write`].
const SKIPPED_MAX: u64 = 30;

pub(super) struct SqlSubscription {
    database: Database,
    topic: String,
    group: String,
    member: MemberId,
    lease_time: Duration,
    heartbeat: Heartbeat,
    presence: Option<Presence>,
    listener: Listener,
    /// This member's partitions.
    positions: BTreeMap<usize, Position>,
    /// Whether a partition with received messages was lost since the last commit.
    has_lost_messages: bool,
    /// When the group is checked for new and lost members.
    next_check: Instant,
    /// The size of the last batch.
    received: usize,
    is_caught_up: bool,
    is_idle: bool,
    /// The checks that were skipped, because the database had not changed.
    skipped: u64,
}

#[derive(Clone, Copy)]
struct Position {
    committed: i64,
    /// The offset of the next message to receive.
    next: i64,
}

impl SqlSubscription {
    pub(super) async fn join(
        database: Database,
        topic: &str,
        group: &str,
        lease_time: Duration,
        patience: Duration,
    ) -> Result<Self> {
        let member = rand::random();
        let mut this = Self {
            heartbeat: Heartbeat::start(&database, (topic, group, member), lease_time, patience),
            presence: Presence::announce(&database, member),
            listener: database.listen(topic),
            database,
            topic: topic.to_owned(),
            group: group.to_owned(),
            member,
            lease_time,
            positions: BTreeMap::new(),
            has_lost_messages: false,
            next_check: Instant::now(),
            received: 0,
            is_caught_up: false,
            is_idle: false,
            skipped: 0,
        };

        let topic = this.read_topic().await?;
        this.check_group(&topic).await?;
        Ok(this)
    }

    async fn read_topic(&self) -> Result<TopicRow> {
        let topic = TopicRow::read(&self.database, &self.topic).await?;
        topic.ok_or_else(|| not_found("topic", &self.topic))
    }

    /// Writes to the group only if partitions move, or if a third of the lease has passed.
    async fn check_group(&mut self, topic: &TopicRow) -> Result<()> {
        let partitions = topic.partitions.len();
        let (now, lease_ms) = (self.database.now().await?, millis(self.lease_time));
        let mut group = Group::read(&self.database, &self.topic, &self.group)
            .await?
            .unwrap_or_default();
        let (owners, end) = (
            group.owners.clone(),
            group.members.get(&self.member).copied(),
        );
        self.remove_dead_members(&mut group);
        group.rebalance(self.member, partitions, now, lease_ms);

        let mut ends = topic.partitions.iter().zip(&group.committed);
        let is_needed =
            group.members.len() > 1 || ends.any(|(stored, committed)| stored.end != *committed);
        if group.owners != owners || end.is_none_or(|end| is_needed && end - now < lease_ms * 2 / 3)
        {
            let mut tx = self.database.begin().await?;
            group = Group::lock(&mut tx, &self.topic, &self.group).await?;
            self.remove_dead_members(&mut group);
            group.rebalance(self.member, partitions, now, lease_ms);
            group.save(tx, &self.topic, &self.group).await?;
        }

        self.follow(&group);
        self.is_idle = !is_needed && group.members.len() == 1;
        self.on_check();
        Ok(())
    }

    fn remove_dead_members(&self, group: &mut Group) {
        if let Some(presence) = &self.presence {
            group
                .members
                .retain(|id, _| *id == self.member || !presence.has_died(*id));
        }
    }

    fn on_check(&mut self) {
        self.heartbeat.on_check();
        self.next_check = cadence::pause((self.lease_time / 10).min(CHECK_INTERVAL_MAX)).deadline();
    }

    /// Waits for a reason to read, or until the next check. Returns `false` if the database has not changed.
    async fn wait(&mut self) -> bool {
        if self.is_idle {
            match timeout_at(self.next_check, self.listener.wait_for_write()).await {
                Ok(true) => return true,
                Ok(false) => {}
                Err(_elapsed) => {
                    self.on_check();
                    self.skipped += 1;
                    return self.skipped.is_multiple_of(SKIPPED_MAX);
                }
            }
        }
        let _time_to_check =
            timeout_at(self.next_check, self.listener.wait(self.received > 0)).await;
        true
    }

    async fn read(&mut self) -> Result<Vec<Delivery>> {
        let topic = self.read_topic().await?;
        if self.is_idle || Instant::now() >= self.next_check {
            self.check_group(&topic).await?;
        }

        let waiting = self.positions.iter().filter_map(|(&partition, position)| {
            let stored = topic.partitions.get(partition)?;
            Some((partition, position.next.max(stored.start)..stored.end))
                .filter(|(_, range)| !range.is_empty())
        });
        let mut ranges: Vec<_> = waiting.collect();
        // Each partition gets an equal share of the batch.
        let share = (BATCH_MAX / ranges.len().max(1)) as i64;
        let is_caught_up = ranges
            .iter()
            .all(|(_, range)| range.end - range.start <= share);

        for (_, range) in &mut ranges {
            range.end = range.end.min(range.start + share);
        }

        let deliveries = topic.messages(&self.database, &ranges).await?;
        for (partition, range) in ranges {
            self.positions
                .entry(partition)
                .and_modify(|position| position.next = range.end);
        }
        (self.received, self.is_caught_up) = (deliveries.len(), is_caught_up);
        Ok(deliveries)
    }

    /// Takes over the partitions that the group assigns to this member, and forgets the others. After
    /// a restore of the database, offsets are used again, so the member goes back with the group.
    fn follow(&mut self, group: &Group) {
        // A restored group can have fewer partitions.
        self.positions
            .retain(|partition, _| *partition < group.owners.len());

        for (partition, (owner, &committed)) in
            group.owners.iter().zip(&group.committed).enumerate()
        {
            let known = self.positions.remove(&partition);
            if *owner == Some(self.member) {
                let next = match known {
                    Some(known) if known.committed > committed => {
                        tracing::warn!(
                            topic = self.topic,
                            partition,
                            "the queue has gone back to an earlier state; consuming from there"
                        );
                        committed
                    }
                    Some(known) => known.next.max(committed),
                    None => committed,
                };

                self.positions
                    .insert(partition, Position { committed, next });
            } else if known.is_some_and(|known| known.next > known.committed) {
                self.has_lost_messages = true;
            }
        }
    }
}

#[async_trait]
impl Subscription for SqlSubscription {
    async fn receive(&mut self) -> Result<Vec<Delivery>> {
        if self.is_caught_up && !self.wait().await {
            return Ok(Vec::new());
        }
        self.database.clone().in_place(self.read()).await
    }

    async fn commit(&mut self) -> Result<()> {
        if self
            .positions
            .values()
            .any(|position| position.next > position.committed)
        {
            let mut tx = self.database.begin().await?;
            let mut group = Group::lock(&mut tx, &self.topic, &self.group).await?;
            self.follow(&group);
            for (partition, committed) in group.committed.iter_mut().enumerate() {
                if let Some(position) = self.positions.get(&partition) {
                    *committed = position.next;
                }
            }
            group.save(tx, &self.topic, &self.group).await?;
            self.follow(&group);
        }

        match std::mem::take(&mut self.has_lost_messages) {
            true => Err(Error::of(&PARTITION_LOST)),
            false => Ok(()),
        }
    }

    async fn close(self: Box<Self>) {
        let leave = async {
            let mut tx = self.database.begin().await?;
            let mut group = Group::lock(&mut tx, &self.topic, &self.group).await?;
            group.members.remove(&self.member);
            group.save(tx, &self.topic, &self.group).await
        };
        let _lease_ends_otherwise = leave.await;
    }
}
