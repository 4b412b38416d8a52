//! Gives up shards that are lost.
//!
//! 1. The first database records the loss. Each instance reads the record, closes the shard and releases
//!    its claim.
//! 2. When no claim is left, the store forgets the shard.
//! 3. The first database takes the buckets that no other shard has.
//!
//! The record stays, so the lost database is not served if it returns.

use std::time::Duration;

use catena_middleware::{Error, Result, reasons};
use tokio::time::{Instant, sleep};

use super::{
    Bucket, Coverage, Shards,
    lists::{OWNED, buckets_in},
    transfer::{LockedList, current_move},
};
use crate::{Database, Tables, error::store_error, values};

/// `successor` is the token of the database that has taken the place of the lost one, or empty.
pub(super) const TABLES: Tables = Tables::new(
    "catena-shards",
    &[
        "CREATE TABLE catena_lost_shards (owner {key} NOT NULL, shard BIGINT NOT NULL, successor {key} NOT NULL, PRIMARY KEY (owner, shard))",
    ],
);

/// How long instances may take to release their claims. After a crash, a claim lasts 10 s.
const CLAIMS_TIMEOUT: Duration = Duration::from_secs(45);

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// `None` if the shard was never given up.
pub(super) async fn successor(first: &Database, index: usize) -> Result<Option<String>> {
    let select = "SELECT successor FROM catena_lost_shards WHERE owner = ? AND shard = ?";
    let rows = first
        .query(select, values![first.owner(), index as i64 + 1])
        .await?;
    rows.first().map(|row| row.text(0)).transpose()
}

pub(super) async fn set_successor(first: &Database, index: usize, token: &str) -> Result<()> {
    let values = values![token, first.owner(), index as i64 + 1];
    let insert = "INSERT INTO catena_lost_shards (successor, owner, shard) VALUES (?, ?, ?)";
    if !first.insert_new(insert, values.clone()).await? {
        let update = "UPDATE catena_lost_shards SET successor = ? WHERE owner = ? AND shard = ?";
        first.execute(update, values).await?;
    }
    Ok(())
}

impl Shards {
    /// Gives up lost shards for good, by their indexes in [`databases`](Self::databases). Their buckets
    /// go to the first database without their rows, and are returned.
    ///
    /// Fails if one of these shards can be read and has buckets, or if another shard cannot be read.
    /// After a failure, it can be repeated.
    pub async fn give_up(&self, lost: &[usize]) -> Result<Vec<Bucket>> {
        let keys = self
            .keys()
            .ok_or_else(|| refusal("these shards have no store".to_owned()))?;
        let known = keys.shards().await.map_err(store_error)?;
        let known = Vec::from_iter(known.into_keys());
        let unreadable = self.check_loss(lost, &known).await?;

        let (first, end) = (&self.databases()[0], Instant::now() + CLAIMS_TIMEOUT);
        for &index in &unreadable {
            set_successor(first, index, "").await?;
            while !keys
                .of_shard(index)
                .forget_others("")
                .await
                .map_err(store_error)?
            {
                if Instant::now() > end {
                    let text = format!(
                        "an instance still uses shard {}: stop it, and try again",
                        index + 1
                    );
                    return Err(refusal(text));
                }
                sleep(RETRY_PAUSE).await;
            }
        }

        let mut remaining = Vec::new();
        for (index, database) in self.databases().iter().enumerate() {
            if !unreadable.contains(&index) && !self.is_given_up(index) {
                cancel_move(database, &unreadable).await?;
                remaining.push(database.clone());
            }
        }

        let locked = LockedList::of(first).await?;
        let mut buckets = Coverage::read(&remaining).await?.missing;

        // A bucket that moves between two other shards can seem to be missing once.
        let again = Coverage::read(&remaining).await?.missing;
        buckets.retain(|bucket| again.contains(bucket));
        locked.commit(&buckets, OWNED).await?;
        self.lists().await;
        Ok(buckets)
    }

    /// Returns the shards in `lost` that cannot be read. `known` are the shards that the store remembers.
    async fn check_loss(&self, lost: &[usize], known: &[usize]) -> Result<Vec<usize>> {
        if lost.contains(&0) {
            return Err(refusal("the first database cannot be given up".to_owned()));
        }

        let lists = self.lists().await;
        let list = |index: usize| lists.get(index).and_then(|list| list.as_ref().ok());
        let is_complete = Coverage::of(lists.iter().flatten()).missing.is_empty();
        for &index in lost {
            let number = index.saturating_add(1);
            let is_known = index < lists.len() || known.contains(&index);
            if index >= Bucket::COUNT || (is_complete && !is_known) {
                return Err(refusal(format!("there is no shard {number}")));
            }
            if !self.is_given_up(index)
                && list(index).is_some_and(|list| !buckets_in(list).is_empty())
            {
                return Err(refusal(format!(
                    "shard {number} is not lost: move its buckets instead"
                )));
            }
        }

        for index in (0..lists.len()).chain(known.iter().copied()) {
            if list(index).is_none() && !lost.contains(&index) {
                return Err(refusal(format!(
                    "shard {} cannot be read, so its buckets are not known: bring it back, or name it too",
                    index + 1
                )));
            }
        }

        let is_unreadable = |index: &usize| list(*index).is_none() || self.is_given_up(*index);
        Ok(lost.iter().copied().filter(is_unreadable).collect())
    }
}

/// Keeps a bucket that was moving to a lost shard. The source still has its rows.
async fn cancel_move(source: &Database, lost: &[usize]) -> Result<()> {
    let locked = LockedList::of(source).await?;
    match current_move(source).await? {
        Some((bucket, target)) if lost.contains(&target.wrapping_sub(1)) => {
            locked.commit(&[bucket], OWNED).await
        }
        Some(_) | None => Ok(()),
    }
}

fn refusal(text: String) -> Error {
    Error::of(&reasons::CONFLICT).with_message(text)
}
