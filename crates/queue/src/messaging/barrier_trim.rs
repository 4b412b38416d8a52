//! [`BarrierTrim`]: deletes the records of the barrier that no message needs any more.

use std::sync::Arc;

use async_trait::async_trait;
use catena_data::{millis, now_ms};
use catena_middleware::Result;
use serde::{Deserialize, Serialize};

use super::{Job, Progress, messaging::Shared};
use crate::Delivery;

/// The messages of a topic that were consumed, and whose records the barrier may have lost. They
/// return if the group loses its offsets, as it does in Kafka after a week without members.
#[derive(Serialize, Deserialize)]
pub(super) struct Trimmed {
    /// For each partition, the offset after these messages.
    ends: Vec<i64>,
    /// Offsets alone would also match the new messages of another queue, or of a restored one.
    before_ms: i64,
}

impl Trimmed {
    pub(super) fn contains(&self, delivery: &Delivery) -> bool {
        let end = self.ends.get(delivery.partition as usize);
        end.is_some_and(|end| delivery.offset < *end)
            && delivery.sent_ms.is_some_and(|ms| ms < self.before_ms)
    }
}

/// Age alone is not enough: a consumer that was down for longer than the retention would apply its
/// uncommitted messages again. So the job notes the time and the ends of the topics, and waits until
/// the group has committed everything before these ends.
pub(super) struct BarrierTrim {
    pub(super) shared: Arc<Shared>,
    /// The time, and for each consumer the next offset of each partition.
    pub(super) mark: Option<(i64, Vec<Vec<i64>>)>,
}

#[async_trait]
impl Job for BarrierTrim {
    async fn run(&mut self) -> Result<Progress> {
        let (now, mut ends, mut committed) = (now_ms(), Vec::new(), Vec::new());
        let consumers = self.shared.consumers();
        for consumer in &consumers {
            let topic = self
                .shared
                .queue
                .topic(&consumer.topic)
                .await?
                .unwrap_or_default();
            let rest = topic.uncommitted(consumer.group);
            ends.push(rest.iter().map(|rest| rest.end).collect::<Vec<_>>());
            committed.push(rest.iter().map(|rest| rest.start).collect::<Vec<_>>());
        }

        // A consumer that was added after the mark needs a new one.
        let Some((mut before_ms, marked)) = self
            .mark
            .clone()
            .filter(|(_, marked)| marked.len() == ends.len())
        else {
            self.mark = Some((now, ends));
            return Ok(Progress::Idle);
        };

        let mut offsets = committed
            .iter()
            .zip(&marked)
            .flat_map(|(committed, marked)| committed.iter().zip(marked));
        if offsets.any(|(committed, marked)| committed < marked) {
            return Ok(Progress::Idle);
        }

        for consumer in &consumers {
            before_ms = before_ms.min(consumer.parking.measure().await?.1.unwrap_or(i64::MAX));
        }
        before_ms -= millis(self.shared.options.barrier_retention);

        let mut has_old_records = false;
        for database in self.shared.shards.available() {
            has_old_records |= database.has_barrier_before(before_ms).await?;
        }
        if !has_old_records {
            self.mark = Some((now, ends));
            return Ok(Progress::Idle);
        }

        for (consumer, ends) in consumers.iter().zip(marked) {
            if !consumer.handler.recognises_duplicates() {
                consumer.trimmed.write(&Trimmed { ends, before_ms }).await?;
            }
        }

        for database in self.shared.shards.available() {
            while database.trim_barrier(before_ms).await? {
                // Lets other writers take the lock.
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        }

        self.mark = Some((now, ends));
        Ok(Progress::Done)
    }
}
