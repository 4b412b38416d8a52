//! [`Shards`]: finds the database of a bucket.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use catena_middleware::error::{Error, Reason, Result};
use tokio::time::{Instant, sleep};

use super::Bucket;
use crate::{
    Database, FromRow, Ids, OpenError, Row, ShardedTable, Tables, Transaction, Value, row, values,
};

/// The bucket of a user is moving to another shard, or this instance does not know its shard.
pub static BUCKET_MOVING: Reason = Reason::new(
    503,
    "BUCKET_MOVING",
    "数据正在迁移",
    "the data of this user is moving to another database",
);

/// How long a transaction waits for a bucket that is moving.
const MOVE_WAIT: Duration = Duration::from_secs(2);

/// Pause between two looks at a move.
pub(super) const MOVE_POLL: Duration = Duration::from_millis(20);

/// A shard's list of buckets has one of these characters for each bucket.
pub(super) const ABSENT: u8 = b'-';
pub(super) const OWNED: u8 = b'o';
pub(super) const LEAVING: u8 = b'>';

row! { pub(super) struct ShardRow { buckets: String, pub(super) moving_to: i64, shard: i64 } }

pub(super) fn read_list() -> String {
    ShardRow::select("FROM catena_shard WHERE owner = ?")
}

/// The databases of a service. Clones share them.
#[derive(Clone, Debug)]
pub struct Shards(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    databases: Vec<Database>,
    /// Leases its worker number in the first database. With a lease in each shard, two processes
    /// could make the same id for a bucket that is moving.
    ids: Ids,
    tables: &'static [ShardedTable],
    /// For each bucket, the index of the database that had it last.
    map: Vec<AtomicUsize>,
}

impl Shards {
    /// Opens and migrates the databases. The first one begins with all buckets. Their order must
    /// never change.
    pub async fn connect(urls: &[&str], tables: &Tables) -> Result<Self, OpenError> {
        if urls.is_empty() || (urls.len() > 1 && tables.sharded.is_empty()) {
            let text = format!(
                "{} needs exactly one database: it has no sharded tables",
                tables.owner
            );
            return Err(OpenError::configuration(text));
        }
        let mut databases = Vec::new();
        for url in urls {
            databases.push(Database::connect(url, tables).await?);
        }
        let shards = Self(Arc::new(Inner {
            ids: Ids::new(databases[0].clone()),
            databases,
            tables: tables.sharded,
            map: Bucket::all().map(|_| AtomicUsize::new(0)).collect(),
        }));
        if !tables.sharded.is_empty() {
            shards
                .number_databases()
                .await
                .map_err(|error| OpenError::of(&error))?;
        }
        Ok(shards)
    }

    /// Gives new databases their numbers, and checks those of the others.
    async fn number_databases(&self) -> Result<()> {
        // New databases get their numbers only when all others have the right ones.
        let mut new = Vec::new();
        for (number, database) in (1_i64..).zip(self.databases().iter().map(Database::patient)) {
            match database
                .query(&read_list(), values![database.owner()])
                .await?
                .first()
            {
                Some(row) => check_number(row, number)?,
                None => new.push((number, database)),
            }
        }
        for (number, database) in new {
            let state = if number == 1 { OWNED } else { ABSENT };
            let list = char::from(state).to_string().repeat(Bucket::COUNT);
            let insert =
                "INSERT INTO catena_shard (owner, shard, buckets, moving_to) VALUES (?, ?, ?, 0)";
            database
                .insert_new(insert, values![database.owner(), number, list])
                .await?;
            for row in database
                .query(&read_list(), values![database.owner()])
                .await?
            {
                check_number(&row, number)?;
            }
        }
        // A move can end between the reads of two shards.
        let mut problem = None;
        for _ in 0..3 {
            let lists = self.read_lists(Database::patient).await?;
            let count = |bucket: Bucket, states: &[u8]| {
                lists
                    .iter()
                    .filter(|list| states.contains(&state_of(list, bucket)))
                    .count()
            };
            problem = Bucket::all().find(|bucket| {
                count(*bucket, &[OWNED]) > 1 || count(*bucket, &[OWNED, LEAVING]) == 0
            });
            if problem.is_none() {
                break;
            }
        }
        problem.map_or(Ok(()), |bucket| Err(Error::internal(format!(
            "bucket {} is not in exactly one of the databases: list all shards, and replace none by an empty database",
            bucket.number()
        ))))
    }

    /// All databases, in their order.
    pub fn databases(&self) -> &[Database] {
        &self.0.databases
    }

    pub(super) fn tables(&self) -> &'static [ShardedTable] {
        self.0.tables
    }

    /// The index of the database that had the bucket when this process last looked.
    #[doc(hidden)]
    pub fn index_of(&self, bucket: Bucket) -> usize {
        self.0.map[bucket.index()].load(Ordering::Relaxed)
    }

    /// The database that had the bucket when this process last looked, for its signals.
    pub fn database_of(&self, bucket: Bucket) -> &Database {
        &self.0.databases[self.index_of(bucket)]
    }

    /// A new id for a row of the bucket. See [`Ids::next`].
    pub async fn next_id(&self, bucket: Bucket) -> Result<i64> {
        self.0.ids.next(bucket).await
    }

    /// Begins a transaction on the shard of a bucket. Waits up to 2 s if the bucket is moving.
    pub async fn begin(&self, bucket: Bucket) -> Result<Transaction> {
        let end = Instant::now() + MOVE_WAIT;
        loop {
            let mut tx = self.database_of(bucket).begin().await?;
            match self.lock(&mut tx, bucket).await {
                Err(error) if error.is(&BUCKET_MOVING) && Instant::now() < end => drop(tx),
                result => return result.map(|()| tx),
            }
            sleep(MOVE_POLL).await;
        }
    }

    /// Keeps a bucket in the transaction's shard until the commit. Fails if it is not there.
    #[doc(hidden)]
    pub async fn lock(&self, tx: &mut Transaction, bucket: Bucket) -> Result<()> {
        if self.0.tables.is_empty() {
            return Ok(());
        }
        if tx.buckets.is_none() {
            let read = read_list() + " {for share}";
            let rows = tx.query(&read, values![tx.database.owner()]).await?;
            tx.buckets = Some(list_in(&rows)?);
        }
        if state_of(tx.buckets.as_deref().unwrap_or_default(), bucket) == OWNED {
            return Ok(());
        }
        self.lists().await?;
        Err(moving())
    }

    /// Runs a query on the shard of a bucket.
    pub async fn query(&self, bucket: Bucket, sql: &str, values: Vec<Value>) -> Result<Vec<Row>> {
        for _ in 0..2 {
            let database = self.database_of(bucket);
            let rows = database.query(sql, values.clone()).await?;
            // The rows of a bucket are deleted in the commit that marks it as absent.
            if !rows.is_empty() || state_of(&list_of(database).await?, bucket) != ABSENT {
                return Ok(rows);
            }
            self.lists().await?;
        }
        Err(moving())
    }

    /// The buckets of each shard. A bucket that is moving can be in two lists.
    pub async fn buckets(&self) -> Result<Vec<Vec<Bucket>>> {
        let present = |list: &String| {
            Bucket::all()
                .filter(|bucket| state_of(list, *bucket) != ABSENT)
                .collect()
        };
        Ok(self.lists().await?.iter().map(present).collect())
    }

    /// The error for an instance whose settings lack a database that has buckets. During a move, it
    /// can be returned once without that cause.
    #[doc(hidden)]
    pub async fn missing_shard(&self) -> Option<Error> {
        if self.0.tables.is_empty() {
            return None;
        }
        let lists = self.lists().await.ok()?;
        let is_missing =
            |bucket: &Bucket| lists.iter().all(|list| state_of(list, *bucket) == ABSENT);
        let bucket = Bucket::all().find(is_missing)?.number();
        Some(moving().with_message(format!(
            "bucket {bucket} has moved to a database that this instance lacks: restart it with all shards"
        )))
    }

    /// Reads the lists of all shards, and updates the map.
    pub(super) async fn lists(&self) -> Result<Vec<String>> {
        self.read_lists(Database::clone).await
    }

    async fn read_lists(&self, handle: fn(&Database) -> Database) -> Result<Vec<String>> {
        let mut lists = Vec::new();
        for database in self.databases() {
            lists.push(list_of(&handle(database)).await?);
        }
        for bucket in Bucket::all() {
            let find = |state| {
                lists
                    .iter()
                    .position(|list| state_of(list, bucket) == state)
            };
            if let Some(index) = find(OWNED).or_else(|| find(LEAVING)) {
                self.0.map[bucket.index()].store(index, Ordering::Relaxed);
            }
        }
        Ok(lists)
    }
}

fn check_number(row: &Row, expected: i64) -> Result<()> {
    match ShardRow::from_row(row)?.shard {
        found if found == expected => Ok(()),
        found => Err(Error::internal(format!(
            "database {expected} in the settings is shard {found}: list each shard once, in the original order"
        ))),
    }
}

async fn list_of(database: &Database) -> Result<String> {
    list_in(
        &database
            .query(&read_list(), values![database.owner()])
            .await?,
    )
}

pub(super) fn list_in(rows: &[Row]) -> Result<String> {
    let row = rows
        .first()
        .ok_or_else(|| Error::internal("the service has no sharded tables"))?;
    Ok(ShardRow::from_row(row)?.buckets)
}

pub(super) fn state_of(list: &str, bucket: Bucket) -> u8 {
    list.as_bytes()
        .get(bucket.index())
        .copied()
        .unwrap_or(ABSENT)
}

pub(super) fn moving() -> Error {
    Error::of(&BUCKET_MOVING).with_retry_after(Duration::from_secs(1))
}
