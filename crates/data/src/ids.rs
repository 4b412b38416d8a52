//! [`Ids`]: unique numbers that grow with time.
//!
//! | bits | content |
//! |---|---|
//! | 41 | milliseconds since 2025, by the database's clock |
//! | 6 | the worker number, which a process leases in the database |
//! | 6 | a counter within the millisecond |
//! | 10 | the bucket |
//!
//! A process only uses the milliseconds within its lease. So its ids are unique even if it is paused,
//! or if its own clock is wrong.

use std::time::{Duration, Instant};

use catena_middleware::error::{Error, Result};
use tokio::sync::Mutex;

use crate::{Bucket, Database, error::unavailable, lease, millis};

/// 2025-01-01 in milliseconds since 1970.
const EPOCH_MS: i64 = 1_735_689_600_000;

const WORKERS: i64 = 64;
const IDS_PER_MS: i64 = 64;

/// The distance between the first worker numbers of two shards. It has no common factor with [`WORKERS`].
const WORKER_STRIDE: i64 = 25;

/// How long a worker number is leased. A new lease is taken only when ids are needed.
const LEASE: Duration = Duration::from_secs(10);

/// Makes ids that are unique among the processes of a service that share a database. Each id of a
/// process is greater than its previous one, unless the database's clock goes back.
/// Send ids as strings in JSON, because JavaScript would round them.
#[derive(Debug)]
pub struct Ids {
    database: Database,
    holder: i64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    worker: i64,
    /// The start of the lease, by the database's clock and by that of the process.
    leased: Option<(i64, Instant)>,
    /// The time and the counter of the last id, as `milliseconds * IDS_PER_MS + counter`.
    last: i64,
}

impl Ids {
    /// Up to 64 processes can make ids at a time.
    pub fn new(database: Database) -> Self {
        Self::of_shard(database, 0)
    }

    /// Each shard begins with another worker number, so that equal ids from two shards are unlikely.
    pub(crate) fn of_shard(database: Database, index: usize) -> Self {
        let worker = index as i64 * WORKER_STRIDE % WORKERS;
        Self {
            database,
            holder: rand::random(),
            state: Mutex::new(State {
                worker,
                ..State::default()
            }),
        }
    }

    /// A new id. Must not be called within a transaction, because it may write to the database.
    pub async fn next(&self, bucket: Bucket) -> Result<i64> {
        let mut state = self.state.lock().await;
        loop {
            if let Some((start_ms, start)) = state.leased {
                let now = start_ms + millis(start.elapsed());
                let next = (state.last + 1).max(now * IDS_PER_MS);
                let (ms, counter) = (next / IDS_PER_MS, next % IDS_PER_MS);
                if ms < start_ms + millis(LEASE) {
                    state.last = next;
                    let prefix = ((ms - EPOCH_MS) * WORKERS + state.worker) * IDS_PER_MS + counter;
                    return Ok(prefix * Bucket::COUNT as i64 + i64::from(bucket.number()));
                }
            }
            self.lease_worker(&mut state).await?;
        }
    }

    /// The least id of a time, in milliseconds since 1970.
    pub fn first_at(ms: i64) -> i64 {
        (ms - EPOCH_MS).max(0) * WORKERS * IDS_PER_MS * Bucket::COUNT as i64
    }

    async fn lease_worker(&self, state: &mut State) -> Result<()> {
        for worker in (state.worker..WORKERS).chain(0..state.worker) {
            let name = format!("{}/ids/{worker}", self.database.owner());
            // Even a lease that ends far ahead counts: its ids exist, if the clock has gone back.
            let has_ended = |_holder, rest_ms| rest_ms <= 0;
            if let Some(now) =
                lease::acquire(&self.database, &name, self.holder, LEASE, &has_ended).await?
            {
                if now < EPOCH_MS {
                    return Err(Error::internal("the clock of the database is before 2025"));
                }
                if now + millis(LEASE) <= state.last / IDS_PER_MS + 1 {
                    tracing::warn!(
                        "the clock of the database has gone back; new ids are smaller than earlier ones"
                    );
                    state.last = 0;
                }

                // With a smaller worker number, the same millisecond would give smaller ids.
                state.last |= IDS_PER_MS - 1;
                (state.worker, state.leased) = (worker, Some((now, Instant::now())));
                return Ok(());
            }
        }

        Err(unavailable().with_source(format!(
            "{WORKERS} other processes make ids on this database"
        )))
    }
}
