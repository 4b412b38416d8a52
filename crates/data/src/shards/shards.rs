//! [`Shards`]: finds the database of a bucket.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use catena_middleware::error::{Error, Reason, Result};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    Bucket, Coverage,
    gate::{Gate, State, States, of_shard},
    lists::{
        ABSENT, LEAVING, OWNED, READS_MAX, ShardRow, buckets_in, list_in, list_of, read_list,
        state_of,
    },
};
use crate::{
    Database, DatabaseKeys, Ids, OpenError, Row, ShardedTable, Tables, Transaction, Value,
    error::unavailable, values,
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

/// The databases of a service. Clones share them.
#[derive(Clone, Debug)]
pub struct Shards(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    databases: Vec<Database>,
    /// One for each database, in which it leases its worker number.
    ids: Vec<Ids>,
    tables: &'static [ShardedTable],
    /// For each bucket, the index of the database that had it last.
    map: Vec<AtomicUsize>,
    /// For each bucket, whether it was not in exactly one of the databases that could be read.
    misplaced: Vec<AtomicBool>,
    states: watch::Sender<States>,
    /// `None` without a [`ShardGuard`](super::ShardGuard).
    keys: Option<DatabaseKeys>,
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

        let states = watch::Sender::new(States {
            shards: vec![State::Serving; urls.len()],
            ..States::default()
        });
        let shards = Self::new(databases, tables, states, None);
        if !tables.sharded.is_empty() {
            let numbered = Self::number_databases(shards.databases()).await;
            numbered.map_err(|error| OpenError::of(&error))?;
            shards.lists().await;
        }
        Ok(shards)
    }

    /// `count` shards with a [`Gate`] each. Only the first one is open.
    pub(super) fn gated(
        first: &Database,
        count: usize,
        tables: &Tables,
        keys: DatabaseKeys,
    ) -> Self {
        let mut shards = vec![State::Serving];
        shards.resize(count, State::Starting);
        let states = watch::Sender::new(States {
            shards,
            ..States::default()
        });

        let databases = Vec::from_iter((0..count).map(|index| {
            let (states, first) = (states.subscribe(), first.clone());
            Database::gated(
                tables.owner,
                Gate {
                    index,
                    states,
                    first,
                },
            )
        }));
        databases[0].attach(first.clone());
        Self::new(databases, tables, states, Some(keys))
    }

    fn new(
        databases: Vec<Database>,
        tables: &Tables,
        states: watch::Sender<States>,
        keys: Option<DatabaseKeys>,
    ) -> Self {
        let ids = databases.iter().cloned().enumerate();
        Self(Arc::new(Inner {
            ids: ids
                .map(|(index, database)| Ids::of_shard(database, index))
                .collect(),
            databases,
            tables: tables.sharded,
            map: Bucket::all().map(|_| AtomicUsize::new(0)).collect(),
            misplaced: Bucket::all().map(|_| AtomicBool::new(false)).collect(),
            states,
            keys,
        }))
    }

    /// Gives new databases their numbers, and checks those of the others.
    pub(super) async fn number_databases(databases: &[Database]) -> Result<()> {
        // New databases get their numbers only when all others have the right ones.
        let mut new = Vec::new();
        for (index, database) in databases.iter().enumerate() {
            match ShardRow::read(&database.patient()).await? {
                Some(row) => row.check_index(index).map_err(Error::internal)?,
                None => new.push(index),
            }
        }

        for index in new {
            let row = ShardRow::create(&databases[index].patient(), index).await?;
            row.check_index(index).map_err(Error::internal)?;
        }

        let problem = Coverage::read(databases).await?.misplaced();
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

    pub(super) fn states(&self) -> &watch::Sender<States> {
        &self.0.states
    }

    pub(super) fn keys(&self) -> Option<&DatabaseKeys> {
        self.0.keys.as_ref()
    }

    pub(super) fn is_misplaced(&self, bucket: Bucket) -> bool {
        self.0.misplaced[bucket.index()].load(Ordering::Relaxed)
    }

    /// Like [`index_of`](Self::index_of), but fails unless exactly one readable shard has the bucket.
    pub(super) async fn locate(&self, bucket: Bucket) -> Result<usize> {
        if self.is_misplaced(bucket) {
            let mut lists = self.lists().await;
            if self.is_misplaced(bucket) {
                lists.swap_remove(self.index_of(bucket))?;
                let text = format!("the shard of bucket {} is unavailable", bucket.number());
                return Err(of_shard(unavailable().with_message(text), "unknown"));
            }
        }
        Ok(self.index_of(bucket))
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
        self.0.ids[0].next(bucket).await
    }

    /// Like [`next_id`](Self::next_id), but needs only the bucket's own shard. While the bucket moves, two
    /// processes can get the same id, so it must be the primary key of a sharded table.
    #[doc(hidden)]
    pub async fn next_row_id(&self, bucket: Bucket) -> Result<i64> {
        let index = self.locate(bucket).await?;
        self.check_writable(index)?;
        self.0.ids[index].next(bucket).await
    }

    /// Begins a transaction on the shard of a bucket. Waits up to 2 s if the bucket is moving.
    pub async fn begin(&self, bucket: Bucket) -> Result<Transaction> {
        let end = Instant::now() + MOVE_WAIT;
        loop {
            let mut tx = self.databases()[self.locate(bucket).await?].begin().await?;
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
        self.locate(bucket).await?;
        if tx.buckets.is_none() {
            let read = read_list() + " {for share}";
            let rows = tx.query(&read, values![tx.database.owner()]).await?;
            tx.buckets = Some(list_in(&rows)?);
        }
        if state_of(tx.buckets.as_deref().unwrap_or_default(), bucket) == OWNED {
            return Ok(());
        }
        self.lists().await;
        Err(moving())
    }

    /// Runs a query on the shard of a bucket.
    pub async fn query(&self, bucket: Bucket, sql: &str, values: Vec<Value>) -> Result<Vec<Row>> {
        for _ in 0..2 {
            let database = &self.databases()[self.locate(bucket).await?];
            let rows = database.query(sql, values.clone()).await?;
            // The rows of a bucket are deleted in the commit that marks it as absent.
            if !rows.is_empty() || state_of(&list_of(database).await?, bucket) != ABSENT {
                return Ok(rows);
            }
            self.lists().await;
        }
        Err(moving())
    }

    /// The buckets of each shard. A bucket that is moving can be in two lists.
    pub async fn buckets(&self) -> Result<Vec<Vec<Bucket>>> {
        let lists = self.lists().await.into_iter();
        lists.map(|list| Ok(buckets_in(&list?))).collect()
    }

    /// For each shard, the buckets that are known, and a word for its state unless it is available.
    #[doc(hidden)]
    pub async fn overview(&self) -> Vec<(Vec<Bucket>, Option<&'static str>)> {
        let lists = self.lists().await.into_iter().enumerate();
        let describe = |(index, list): (usize, Result<String>)| {
            let problem = match self.state(index) {
                state if !state.is_writable() => Some(state.name()),
                _ => list.is_err().then(|| State::Unreachable.name()),
            };
            (buckets_in(&list.unwrap_or_default()), problem)
        };
        lists.map(describe).collect()
    }

    /// How the shards that can be read cover the buckets.
    pub(super) async fn coverage(&self) -> Coverage {
        let mut coverage = Coverage::default();
        for _ in 0..READS_MAX {
            coverage = Coverage::of(self.lists().await.iter().flatten());
            if coverage.misplaced().is_none() {
                break;
            }
        }
        coverage
    }

    pub(super) async fn can_read_all(&self) -> bool {
        self.lists().await.iter().all(Result::is_ok)
    }

    /// Reads the lists of all shards, and updates the map.
    pub(super) async fn lists(&self) -> Vec<Result<String>> {
        let mut lists = Vec::new();
        for (index, database) in self.databases().iter().enumerate() {
            lists.push(match self.state(index) {
                State::GivenUp => Ok(String::new()),
                state if state.is_readable() && database.is_open() => list_of(database.ungated())
                    .await
                    .map_err(|error| database.mark(error)),
                state => Err(state.error(index)),
            });
        }
        if !self.0.tables.is_empty() {
            Bucket::all().for_each(|bucket| self.update_map(bucket, &lists));
        }
        lists
    }

    fn update_map(&self, bucket: Bucket, lists: &[Result<String>]) {
        let holders = |state| {
            let holds = move |list: &String| state_of(list, bucket) == state;
            (0..lists.len()).filter(move |index| lists[*index].as_ref().is_ok_and(holds))
        };
        let found = holders(OWNED).chain(holders(LEAVING)).next();
        if let Some(index) = found {
            self.0.map[bucket.index()].store(index, Ordering::Relaxed);
        }
        let is_misplaced = found.is_none() || holders(OWNED).count() > 1;
        self.0.misplaced[bucket.index()].store(is_misplaced, Ordering::Relaxed);
    }
}

pub(super) fn moving() -> Error {
    of_shard(
        Error::of(&BUCKET_MOVING).with_retry_after(Duration::from_secs(1)),
        "unknown",
    )
}
