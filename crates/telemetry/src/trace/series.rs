//! The figures of all requests and calls, whether they are sampled or not.

use std::{
    collections::HashMap,
    hash::BuildHasher,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use foldhash::quality::RandomState;

use serde::{Deserialize, Serialize};

use super::Origin;

/// The number of buckets for latencies: four for each doubling, from 16 µs to 268 s.
pub const LATENCY_BUCKETS: usize = 96;

/// Threads use different tables, so that they rarely wait for each other.
const TABLES: usize = 16;

/// The most series in a table between two reports. Further series are not counted.
const SERIES_MAX: usize = 2000;

/// What a series counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Requests to the service. `peer` is the HTTP method, or empty for gRPC; `detail` is the route.
    Request,
    /// Attempts of calls to the service `peer`, at its instance `detail`. Calls that could not be sent
    /// to any instance have no `detail`.
    Call,
    /// Statements in the database `peer`.
    Database,
    /// Reads and writes of the cache `peer`.
    Cache,
    /// Messages for the topic `detail` that were sent to the queue `peer`.
    Publish,
    /// Messages of the topic `detail` that were handled. The service `peer` has published them.
    Consume,
    /// Like `Consume`, with the time from publishing to handling as the latency.
    Wait,
}

/// The figures of a series since the last report.
#[derive(Clone, Debug)]
pub struct Figures {
    /// The service that has measured them.
    pub origin: Arc<Origin>,
    /// What is counted.
    pub kind: Kind,
    /// See [`Kind`].
    pub peer: String,
    /// See [`Kind`].
    pub detail: String,
    /// The number of operations.
    pub count: u32,
    /// The number of those that have failed.
    pub errors: u32,
    /// The operations in each [`latency_bucket`]. Long polls have no latency.
    pub latencies: Box<[u32; LATENCY_BUCKETS]>,
}

/// The bucket of a latency.
pub fn latency_bucket(latency: Duration) -> usize {
    let micros = u64::try_from(latency.as_micros()).map_or(u64::MAX, |micros| micros.max(16));
    let doublings = micros.ilog2() - 4;
    let quarter = (micros >> (doublings + 2)) & 3;
    (doublings as usize * 4 + quarter as usize).min(LATENCY_BUCKETS - 1)
}

/// The shortest latency of the next bucket.
pub fn latency_bucket_end(bucket: usize) -> Duration {
    let bucket = bucket.min(LATENCY_BUCKETS - 1);
    Duration::from_micros((5 + bucket as u64 % 4) << (bucket / 4 + 2))
}

#[derive(Debug, Default)]
pub(super) struct Series {
    hasher: RandomState,
    tables: [Table; TABLES],
}

/// Series by a hash of their names, so that counting allocates nothing. Each table has cache lines
/// of its own.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Table(Mutex<HashMap<u64, Figures, RandomState>>);

impl Series {
    pub(super) fn count(
        &self,
        origin: &Arc<Origin>,
        (kind, peer, detail): (Kind, &str, &str),
        latency: Option<Duration>,
        has_failed: bool,
    ) {
        static THREADS: AtomicUsize = AtomicUsize::new(0);

        thread_local! {
            static TABLE: usize = THREADS.fetch_add(1, Relaxed) % TABLES;
        }

        let key = (Arc::as_ptr(origin), kind, peer, detail);
        let key = self.hasher.hash_one(key);
        let Table(table) = &self.tables[TABLE.with(|table| *table)];
        let mut table = table.lock().unwrap_or_else(PoisonError::into_inner);
        if table.len() >= SERIES_MAX && !table.contains_key(&key) {
            return;
        }

        let figures = table.entry(key).or_insert_with(|| Figures {
            origin: origin.clone(),
            kind,
            peer: peer.to_owned(),
            detail: detail.to_owned(),
            count: 0,
            errors: 0,
            latencies: Box::new([0; LATENCY_BUCKETS]),
        });

        figures.count = figures.count.saturating_add(1);
        figures.errors = figures.errors.saturating_add(has_failed.into());
        if let Some(latency) = latency {
            let bucket = &mut figures.latencies[latency_bucket(latency)];
            *bucket = bucket.saturating_add(1);
        }
    }

    /// A series can appear once for each thread.
    pub(super) fn take(&self) -> Vec<Figures> {
        let take = |Table(table): &Table| {
            std::mem::take(&mut *table.lock().unwrap_or_else(PoisonError::into_inner))
        };
        let tables = self.tables.iter().map(take);
        tables.flat_map(HashMap::into_values).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bucket_ends_where_the_next_begins() {
        for bucket in 0..LATENCY_BUCKETS - 1 {
            let end = latency_bucket_end(bucket);
            assert_eq!(latency_bucket(end - Duration::from_micros(1)), bucket);
            assert_eq!(latency_bucket(end), bucket + 1);
        }
        assert_eq!(latency_bucket(Duration::ZERO), 0);
        assert_eq!(latency_bucket(Duration::MAX), LATENCY_BUCKETS - 1);
    }
}
