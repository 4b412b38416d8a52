//! Detects outages of the store, and stores that were restored or replaced.
//!
//! One task in each process reads the key of the added prefixes every 2 seconds. The key need not
//! exist: the response header proves that the store is reachable and contains the cluster id and the
//! revision. After an outage, or when the cluster id changes or the revision goes back,
//! [`StoreStatus::recoveries`] grows. Registrations and discovery then verify their keys, and
//! registrations that are waiting to retry do so at once.
//!
//! A restore between two reads goes unnoticed if the store is written so fast that its revision
//! passes the old revision before the second read. Such a restore also interrupts all watches, and
//! their users verify their keys then ([`WatchItem::Resumed`](catena_client::follow::WatchItem::Resumed)).

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_client::{Error, Kv, cadence, pb::ResponseHeader, request, slow_store::Hedge};
use rand::rngs::SmallRng;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tonic::Code;
use tracing::{info, warn};

use super::STORE_BACKOFF;

/// The interval between reads while the store is reachable: short compared with the TTL of a
/// registration, and a small load even from a thousand processes.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A read without a response within this time has failed, unless the store is known to be slow. The
/// next read goes to another member.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The store counts as unreachable, or as refusing reads, after this time without a successful
/// read: longer than a leader election.
const DOWN_AFTER: Duration = Duration::from_secs(3);

/// If a slow answer arrives within this time after the previous one, there was no outage in between.
const SLOW_GAP_MAX: Duration = Duration::from_secs(10);

/// What the process knows about the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoreStatus {
    /// Whether the store is reachable.
    pub(crate) up: bool,
    /// Whether the store can be read. If it is reachable, it may still refuse reads, for example
    /// because the user has no permission.
    pub(crate) readable: bool,
    /// The number of times that the store has recovered from an outage, was restored or was
    /// replaced. A single failed read counts as an outage here, unless the store was only slow.
    pub(crate) recoveries: u64,
    /// The revision of the last change of the added prefixes.
    pub(crate) prefixes_revision: i64,
}

/// State kept between reads.
#[derive(Debug)]
struct Monitor {
    status: StoreStatus,
    /// The time of the last successful read.
    read_at: Instant,
    is_failing: bool,
    cluster_id: u64,
    revision: i64,
}

impl Monitor {
    fn new(now: Instant) -> Self {
        Self {
            status: StoreStatus {
                up: true,
                readable: true,
                recoveries: 0,
                prefixes_revision: 0,
            },
            read_at: now,
            is_failing: false,
            cluster_id: 0,
            revision: 0,
        }
    }

    fn record(&mut self, response: Result<ResponseHeader, Error>, now: Instant) {
        let header = match response {
            Ok(header) => header,
            Err(error) => return self.record_failure(&error, now),
        };
        let is_other_cluster = self.cluster_id != 0 && header.cluster_id != self.cluster_id;

        let went_back = header.revision < self.revision;
        if is_other_cluster || went_back {
            warn!(
                revision = header.revision,
                before = self.revision,
                "the store was restored or replaced"
            );
        }

        if self.is_failing || is_other_cluster || went_back {
            self.status.recoveries += 1;
        }
        if !self.status.readable {
            info!("the store can be read again");
        }

        self.status.up = true;
        self.status.readable = true;
        self.is_failing = false;
        self.read_at = now;
        self.cluster_id = header.cluster_id;
        self.revision = header.revision;
    }

    fn record_failure(&mut self, error: &Error, now: Instant) {
        self.is_failing = true;
        if now.duration_since(self.read_at) < DOWN_AFTER {
            return;
        }
        let is_refused = is_refusal(error);
        let is_known = !self.status.readable && self.status.up == is_refused;
        self.status.up = is_refused;
        self.status.readable = false;
        match is_refused {
            _ if is_known => {}
            true => warn!(%error, "the store refuses to be read, keeping the last known state"),
            false => warn!(%error, "the store is unreachable, keeping the last known state"),
        }
    }
}

/// Whether the store is reachable, but does not accept the user or denies the read. etcd reports a
/// wrong password as an invalid argument.
fn is_refusal(error: &Error) -> bool {
    let refusals = [
        Code::PermissionDenied,
        Code::Unauthenticated,
        Code::InvalidArgument,
    ];
    matches!(error, Error::Answer { code, .. } if refusals.contains(code))
}

/// Monitors the store until the future is dropped.
pub(crate) async fn monitor(kv: Arc<dyn Kv>, key: Bytes, status: watch::Sender<StoreStatus>) {
    let mut rng = rand::make_rng::<SmallRng>();
    let mut monitor = Monitor::new(Instant::now());
    let mut backoff = STORE_BACKOFF;
    let mut reads = Hedge::new(move || {
        let kv = kv.clone();
        let read = request::get(key.clone());
        Box::pin(async move { kv.range(read).await })
    });

    loop {
        let read = reads.attempt(reads.timeout(PROBE_TIMEOUT)).await;
        let response = read.result;

        // A slow answer explains the timeouts before it. Verifying all keys would only add load.
        let is_slow = response.is_ok() && read.took > PROBE_TIMEOUT;
        if is_slow && monitor.read_at.elapsed() < SLOW_GAP_MAX {
            monitor.is_failing = false;
        }

        if let Ok(response) = &response {
            let stored = response.kvs.first();
            monitor.status.prefixes_revision = stored.map_or(0, |kv| kv.view().mod_revision);
        }
        monitor.record(
            response.map(|response| response.header.unwrap_or_default()),
            Instant::now(),
        );
        status.send_if_modified(|known| std::mem::replace(known, monitor.status) != monitor.status);

        if monitor.is_failing {
            sleep(backoff.pause(&mut rng)).await;
        } else {
            backoff.reset();
            cadence::pause(PROBE_INTERVAL).await;
        }
    }
}

/// Completes when the store recovers or is replaced. `seen` is the number of recoveries that the
/// caller has already handled; it is updated.
pub(crate) async fn recovered(status: &mut watch::Receiver<StoreStatus>, seen: &mut u64) {
    let changed = status.wait_for(|status| status.recoveries != *seen).await;
    match changed.map(|status| status.recoveries) {
        Ok(recoveries) => *seen = recoveries,
        Err(_closing) => std::future::pending().await,
    }
}

/// Creates the channel for the status. Until the first read the store counts as reachable.
pub(crate) fn channel() -> (watch::Sender<StoreStatus>, watch::Receiver<StoreStatus>) {
    watch::channel(Monitor::new(Instant::now()).status)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(cluster_id: u64, revision: i64) -> Result<ResponseHeader, Error> {
        Ok(ResponseHeader {
            cluster_id,
            revision,
            ..ResponseHeader::default()
        })
    }

    #[tokio::test]
    async fn store_that_refuses_reads_is_reachable() {
        let start = Instant::now();
        let mut monitor = Monitor::new(start);
        let mut step = |response, secs| {
            monitor.record(response, start + Duration::from_secs(secs));
            (monitor.status.up, monitor.status.readable)
        };

        let answer = |code, text: &str| {
            Err(Error::Answer {
                code,
                text: text.to_owned(),
            })
        };
        let denied = || answer(Code::PermissionDenied, "etcdserver: permission denied");
        assert_eq!(step(denied(), 1), (true, true));
        assert_eq!(step(denied(), 5), (true, false));

        let no_leader = answer(Code::Unavailable, "etcdserver: no leader");
        assert_eq!(step(no_leader, 6), (false, false));
        assert_eq!(step(denied(), 7), (true, false));
        assert_eq!(step(header(1, 10), 8), (true, true));
    }

    #[tokio::test]
    async fn recoveries_count_outages_and_restores() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut monitor = Monitor::new(start);
        let mut step = |response, secs| {
            monitor.record(response, at(secs));
            (monitor.status.up, monitor.status.recoveries)
        };
        assert_eq!(step(header(1, 10), 0), (true, 0));
        assert_eq!(step(header(1, 10), 2), (true, 0));

        // A short silence is not an outage, but reason enough to verify keys.
        assert_eq!(step(Err(Error::Deadline), 4), (true, 0));
        assert_eq!(step(header(1, 11), 4), (true, 1));
        assert_eq!(step(Err(Error::Deadline), 7), (false, 1));
        assert_eq!(step(Err(Error::Deadline), 3600), (false, 1));
        assert_eq!(step(header(1, 11), 3601), (true, 2));
        // The store is restored, then replaced by another cluster.
        assert_eq!(step(header(1, 5), 3603), (true, 3));
        assert_eq!(step(header(2, 5), 3605), (true, 4));
        assert_eq!(step(header(2, 6), 3607), (true, 4));
    }
}
