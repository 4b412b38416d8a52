//! [`Grace`]: keeps the instances of other frameworks while their clients return after an outage.
//!
//! A Go client backs off for up to two minutes, but its lease gets only its TTL once the store is
//! back. The lease of a healthy instance then expires. A watch does not say why a key was deleted,
//! so after an outage this module asks the store which leases are renewed:
//!
//! | the key is deleted, and | the instance |
//! |---|---|
//! | its lease was being renewed | has deregistered, and leaves at once |
//! | its lease was not renewed | stays for [`GRACE_PERIOD`], while its port accepts connections |
//!
//! Catena's own registrations need none of this, because they return within seconds.
//!
//! While a service has kept instances, also after the store has lost its data, a *review* runs again and
//! again. It drops the instances whose addresses are taken, and gives notice of the others.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use catena_client::{Kv, pb::LeaseTimeToLiveRequest, slow_store::AdaptiveTimeout};
use catena_util::task::spawn;
use futures_util::{
    FutureExt, StreamExt,
    future::{BoxFuture, OptionFuture},
    stream::FuturesUnordered,
};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{AddressOwners, notices};
use crate::{
    Endpoint, Instance, ServiceName,
    discover::service_table::{RowKey, ServiceTable},
    health::accepts_connection,
};

/// gRPC's longest backoff is 144 seconds. The rest is for registering again.
pub(in crate::discover) const GRACE_PERIOD: Duration = Duration::from_secs(180);

/// The shortest pause between two checks of a lease or of a port.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// A review reads all services, perhaps from a slow store.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of a check.
pub(in crate::discover) enum Finding {
    Lease {
        id: i64,
        state: LeaseState,
    },
    Port {
        row: RowKey,
        is_open: bool,
    },
    Review {
        taken: Vec<RowKey>,
        withdrawn: BTreeSet<String>,
    },
}

/// What the store says about a lease.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::discover) enum LeaseState {
    /// It cannot become overdue within this time.
    Renewed(Duration),
    Overdue,
    Ended,
    Unknown,
}

impl LeaseState {
    pub(super) async fn read(kv: &dyn Kv, id: i64) -> catena_client::Result<Self> {
        let lease = kv
            .lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false })
            .await?;
        Ok(Self::of(lease.ttl, lease.granted_ttl))
    }

    /// Clients renew a lease after a third of its TTL, so with less than a third left they have missed
    /// a renewal. Both times are in seconds.
    fn of(left: i64, granted: i64) -> Self {
        if left < 0 {
            Self::Ended
        } else if left.saturating_mul(3) < granted {
            Self::Overdue
        } else {
            Self::Renewed(Duration::from_secs((left - granted / 3).unsigned_abs()))
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Normal,
    Outage,
    Recovering { until: Instant },
}

/// The checks for one service.
pub(in crate::discover) struct Grace {
    owners: Arc<AddressOwners>,
    service: ServiceName,
    store_timeout: Arc<AdaptiveTimeout>,
    phase: Phase,
    lease_checks: FuturesUnordered<BoxFuture<'static, Finding>>,
    port_checks: FuturesUnordered<BoxFuture<'static, Finding>>,
    /// The rows that have an entry in `port_checks`.
    checked_rows: BTreeSet<RowKey>,
    /// A task, because it holds a lock that the other services need even while this one is busy.
    review: Option<AbortOnDropHandle<Finding>>,
    /// The ids for which this process may have written a notice.
    noticed: BTreeSet<String>,
}

impl Grace {
    pub(in crate::discover) fn new(owners: Arc<AddressOwners>, service: ServiceName) -> Self {
        Self {
            owners,
            service,
            review: None,
            noticed: BTreeSet::new(),
            store_timeout: Arc::new(AdaptiveTimeout::new(CHECK_TIMEOUT)),
            phase: Phase::Normal,
            lease_checks: FuturesUnordered::new(),
            port_checks: FuturesUnordered::new(),
            checked_rows: BTreeSet::new(),
        }
    }

    /// Starts the checks that are due. Call it after each change of the table or of the store's status.
    pub(in crate::discover) fn update(
        &mut self,
        table: &mut ServiceTable,
        is_store_readable: bool,
    ) {
        if !is_store_readable {
            self.phase = Phase::Outage;
            self.lease_checks.clear();
            self.review = None;
            table.overdue_leases = table.foreign_leases();
        } else if self.phase == Phase::Outage {
            let until = Instant::now() + GRACE_PERIOD;
            self.phase = Phase::Recovering { until };
            for lease in &table.overdue_leases {
                self.check_lease(*lease, Duration::ZERO);
            }
        }

        table.drop_replaced_rows();
        for (row, endpoint) in table.rows_in_grace() {
            if self.checked_rows.insert(row.clone()) {
                self.port_checks.push(check_port(row, endpoint).boxed());
            }
        }
        if is_store_readable && self.review.is_none() {
            self.begin_review(table.kept_rows());
        }
    }

    fn begin_review(&mut self, kept: Vec<(RowKey, Instance)>) {
        let ids = BTreeSet::from_iter(kept.iter().map(|(_, instance)| instance.id.clone()));
        let released = &self.noticed - &ids;
        self.noticed.extend(ids);
        if !self.noticed.is_empty() {
            let review = review(self.owners.clone(), self.service.clone(), kept, released);
            self.review = Some(AbortOnDropHandle::new(spawn(review)));
        }
    }

    /// Waits for the result of a check. Cancel-safe.
    pub(in crate::discover) async fn next(&mut self) -> Finding {
        tokio::select! {
            Some(finding) = self.lease_checks.next() => finding,
            Some(finding) = self.port_checks.next() => finding,
            Some(ended) = OptionFuture::from(self.review.as_mut()) => {
                self.review = None;
                ended.unwrap_or(Finding::Review { taken: Vec::new(), withdrawn: BTreeSet::new() })
            }
            else => std::future::pending().await,
        }
    }

    /// Returns whether the table must be published, and passed to [`update`](Self::update).
    pub(in crate::discover) fn apply(
        &mut self,
        table: &mut ServiceTable,
        finding: Finding,
    ) -> bool {
        match finding {
            Finding::Lease { id, state } => {
                self.apply_lease(table, id, &state);
                false
            }
            Finding::Port { row, is_open } => {
                self.checked_rows.remove(&row);
                if !is_open {
                    table.drop_kept_row(&row);
                }
                true
            }
            Finding::Review { taken, withdrawn } => {
                self.noticed = &self.noticed - &withdrawn;
                for row in &taken {
                    table.drop_kept_row(row);
                }
                true
            }
        }
    }

    fn apply_lease(&mut self, table: &mut ServiceTable, lease: i64, state: &LeaseState) {
        if !matches!(self.phase, Phase::Recovering { until } if Instant::now() < until) {
            self.phase = Phase::Normal;
            self.lease_checks.clear();
            table.overdue_leases.clear();
            return;
        }

        let pause = match state {
            LeaseState::Renewed(valid_for) => {
                table.overdue_leases.remove(&lease);
                CHECK_INTERVAL.max(*valid_for)
            }
            LeaseState::Overdue => {
                table.overdue_leases.insert(lease);
                CHECK_INTERVAL
            }
            LeaseState::Unknown => CHECK_TIMEOUT,
            // The event of the deletion may still be on its way, so the last state stays.
            LeaseState::Ended => return,
        };
        self.check_lease(lease, pause);
    }

    fn check_lease(&self, id: i64, pause: Duration) {
        let kv = self.owners.kv.clone();
        let store_timeout = self.store_timeout.clone();
        self.lease_checks.push(Box::pin(async move {
            sleep(pause).await;
            let state = store_timeout.run(LeaseState::read(&*kv, id)).await;
            let state = state.unwrap_or(LeaseState::Unknown);
            Finding::Lease { id, state }
        }));
    }
}

/// Reports taken addresses at once. Otherwise, it ends when the next review is due.
async fn review(
    owners: Arc<AddressOwners>,
    service: ServiceName,
    kept: Vec<(RowKey, Instance)>,
    released: BTreeSet<String>,
) -> Finding {
    let mut taken = Vec::new();
    let mut withdrawn = BTreeSet::new();
    for (row, instance) in &kept {
        match timeout(REVIEW_TIMEOUT, owners.is_taken(instance)).await {
            Ok(Ok(true)) => {
                tracing::info!(%service, id = instance.id, "another service has the address of a kept instance");
                taken.push(row.clone());
            }
            Ok(Ok(false)) => {}
            // The next review tries again.
            Ok(Err(_)) | Err(_) => break,
        }
    }

    if taken.is_empty() {
        let instances = Vec::from_iter(kept.into_iter().map(|(_, instance)| instance));
        let update = notices::update(
            &*owners.kv,
            &owners.namespace,
            &service,
            &instances,
            &released,
        );
        if let Ok(Ok(())) = timeout(REVIEW_TIMEOUT, update).await {
            withdrawn = released;
        }
        sleep(2 * CHECK_INTERVAL).await;
    }
    Finding::Review { taken, withdrawn }
}

/// Reports a closed port at once, and an open one when its next check is due.
async fn check_port(row: RowKey, endpoint: Endpoint) -> Finding {
    let connected = timeout(CHECK_TIMEOUT, accepts_connection(&endpoint)).await;
    let is_open = connected.is_ok_and(|stream| stream.is_ok());
    if is_open {
        sleep(2 * CHECK_INTERVAL).await;
    }
    Finding::Port { row, is_open }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_is_overdue_with_less_than_a_third_left() {
        let renewed = |secs| LeaseState::Renewed(Duration::from_secs(secs));
        for (left, granted, expected) in [
            (10, 10, renewed(7)),
            (4, 10, renewed(1)),
            (3, 10, LeaseState::Overdue),
            (1, 3, renewed(0)),
            (0, 2, LeaseState::Overdue),
            (-1, 0, LeaseState::Ended),
        ] {
            assert_eq!(
                LeaseState::of(left, granted),
                expected,
                "{left} of {granted}"
            );
        }
    }
}
