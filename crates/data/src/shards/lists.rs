//! The row of a shard in its table `catena_shard`: its number and its list of buckets.

use catena_middleware::error::{Error, Result};

use super::Bucket;
use crate::{Database, FromRow, Row, row, values};

/// A shard's list of buckets has one of these characters for each bucket.
pub(super) const ABSENT: u8 = b'-';
pub(super) const OWNED: u8 = b'o';
pub(super) const LEAVING: u8 = b'>';

/// How often lists that disagree are read. A move can end between the reads of two shards.
pub(super) const READS_MAX: usize = 3;

row! { pub(super) struct ShardRow { pub(super) buckets: String, pub(super) moving_to: i64, shard: i64 } }

impl ShardRow {
    /// `None` if the database is new.
    pub(super) async fn read(database: &Database) -> Result<Option<Self>> {
        Self::first(
            &database
                .query(&read_list(), values![database.owner()])
                .await?,
        )
    }

    /// Gives a new database its number. The first one begins with all buckets.
    pub(super) async fn create(database: &Database, index: usize) -> Result<Self> {
        let state = if index == 0 { OWNED } else { ABSENT };
        let list = char::from(state).to_string().repeat(Bucket::COUNT);
        let insert =
            "INSERT INTO catena_shard (owner, shard, buckets, moving_to) VALUES (?, ?, ?, 0)";
        let values = values![database.owner(), index as i64 + 1, list];
        database.insert_new(insert, values).await?;
        Self::read(database).await?.ok_or_else(not_sharded)
    }

    pub(super) fn check_index(&self, index: usize) -> Result<(), String> {
        match (self.shard, index as i64 + 1) {
            (found, expected) if found == expected => Ok(()),
            (found, expected) => Err(format!(
                "database {expected} in the settings is shard {found}: list each shard once, in the original order"
            )),
        }
    }
}

/// How the lists of some shards cover the buckets.
#[derive(Debug, Default)]
pub struct Coverage {
    /// The buckets that no shard has.
    pub missing: Vec<Bucket>,
    /// The buckets that several shards own.
    pub duplicated: Vec<Bucket>,
}

impl Coverage {
    /// `lists` are values of the column `buckets`.
    pub fn of<'a>(lists: impl IntoIterator<Item = &'a String>) -> Self {
        let (lists, mut coverage) = (Vec::from_iter(lists), Self::default());
        for bucket in Bucket::all() {
            let count = |state| {
                lists
                    .iter()
                    .filter(|list| state_of(list, bucket) == state)
                    .count()
            };
            match count(OWNED) {
                0 if count(LEAVING) == 0 => coverage.missing.push(bucket),
                0 | 1 => {}
                _ => coverage.duplicated.push(bucket),
            }
        }
        coverage
    }

    pub(super) async fn read(databases: &[Database]) -> Result<Self> {
        let mut coverage = Self::default();
        for _ in 0..READS_MAX {
            let mut lists = Vec::new();
            for database in databases {
                lists.push(list_of(&database.patient()).await?);
            }
            coverage = Self::of(&lists);
            if coverage.misplaced().is_none() {
                break;
            }
        }
        Ok(coverage)
    }

    /// A bucket that is not in exactly one shard.
    pub(super) fn misplaced(&self) -> Option<Bucket> {
        self.duplicated.first().or(self.missing.first()).copied()
    }
}

pub(super) fn read_list() -> String {
    ShardRow::select("FROM catena_shard WHERE owner = ?")
}

pub(super) async fn list_of(database: &Database) -> Result<String> {
    Ok(ShardRow::read(database)
        .await?
        .ok_or_else(not_sharded)?
        .buckets)
}

pub(super) fn list_in(rows: &[Row]) -> Result<String> {
    Ok(ShardRow::first(rows)?.ok_or_else(not_sharded)?.buckets)
}

pub(super) fn state_of(list: &str, bucket: Bucket) -> u8 {
    list.as_bytes()
        .get(bucket.index())
        .copied()
        .unwrap_or(ABSENT)
}

pub(super) fn buckets_in(list: &str) -> Vec<Bucket> {
    Bucket::all()
        .filter(|bucket| state_of(list, *bucket) != ABSENT)
        .collect()
}

fn not_sharded() -> Error {
    Error::internal("the service has no sharded tables")
}
