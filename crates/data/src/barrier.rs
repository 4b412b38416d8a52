//! The barrier: a table with the names of the things that a service has done.

use catena_middleware::error::{Error, Result};

use crate::{Database, Shards, Transaction, now_ms, values};

/// The size of the type `{key}` in MySQL.
const NAME_BYTES_MAX: usize = 512;

impl Transaction {
    /// Records `name` as a deduplication key. Returns `true` if the name is new, and `false` if it is already
    /// recorded. The record is committed together with the effect, so the effect happens exactly once.
    /// A concurrent transaction with the same name waits for this one.
    ///
    /// A compensation, such as a refund, can arrive before the action that it undoes. It should record the
    /// action's name too, so that the late action counts as a duplicate and does nothing.
    ///
    /// A name has up to 512 bytes. Records are deleted after `--queue-barrier-retention`.
    pub async fn first_time(&mut self, name: &str) -> Result<bool> {
        if name.len() > NAME_BYTES_MAX || name.contains('\0') {
            return Err(Error::internal(format!(
                "a name in the barrier must have at most {NAME_BYTES_MAX} bytes, and no NUL"
            )));
        }
        let insert = "INSERT INTO catena_barrier (owner, name, created_ms) VALUES (?, ?, ?)";
        let values = values![self.database.owner(), name, now_ms()];
        self.insert_new(insert, values).await
    }
}

impl Shards {
    /// Like [`Transaction::first_time`], for a transaction that has locked a bucket. Records stay in the
    /// database in which they were made, so it also looks in the shards that the bucket may have left.
    pub async fn first_time(&self, tx: &mut Transaction, name: &str) -> Result<bool> {
        if !tx.first_time(name).await? {
            return Ok(false);
        }
        let select = "SELECT 1 FROM catena_barrier WHERE owner = ? AND name = ?";
        for other in self.in_use() {
            if other.is_same(&tx.database) {
                continue;
            }
            let values = values![other.owner(), name];
            if !other.query(select, values).await?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Database {
    /// Whether the barrier has a record from before this time.
    #[doc(hidden)]
    pub async fn has_barrier_before(&self, before_ms: i64) -> Result<bool> {
        let select = "SELECT 1 FROM catena_barrier WHERE owner = ? AND created_ms < ? LIMIT 1";
        let rows = self.query(select, values![self.owner(), before_ms]).await?;
        Ok(!rows.is_empty())
    }

    /// Deletes some records of the barrier from before this time. Returns whether more may be left.
    #[doc(hidden)]
    pub async fn trim_barrier(&self, before_ms: i64) -> Result<bool> {
        let own = ("owner = ?", values![self.owner()]);
        self.delete_older("catena_barrier", own, before_ms).await
    }
}
