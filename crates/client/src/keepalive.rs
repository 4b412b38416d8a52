//! [`KeepAlive`]: renews a lease until it is lost.
//!
//! With a TTL of 60 seconds, for example:
//! - A renewal is due at most 20 seconds (a third of the TTL) after the last one was sent.
//! - If there is no response within 10 seconds (a sixth of the TTL), the request is cancelled,
//!   which makes a remote store use another member, and retried with backoff. One retry is left
//!   running, in case the store is only slow.
//! - The lease counts as lost 60 seconds after the last successful renewal *was sent*. From then on
//!   the store may have deleted the lease's keys.
//!
//! The lease may in fact live longer, because a change of leader extends all leases. The owner then
//! stops using the lease earlier than necessary, which is safe.

use std::{sync::Arc, time::Duration};

use catena_util::task::spawn;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep, sleep_until},
};
use tracing::{debug, warn};

use crate::{Backoff, Error, Kv, cadence, pb::LeaseKeepAliveResponse, slow_store::Hedge};

/// The upper limit of the first pause after a failed renewal. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_millis(100);

/// The upper limit of all pauses after failed renewals. It is short so that the end of an outage is
/// noticed soon even with a long TTL. With a short TTL, the limit is a twelfth of the TTL, so that
/// every member is tried before the lease expires.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The shortest TTL that the store grants.
const TTL_MIN: Duration = Duration::from_secs(1);

/// The state of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseState {
    /// The lease is alive.
    Alive {
        /// The lease's TTL.
        ttl: Duration,
        /// When the lease counts as lost if no further renewal succeeds.
        until: Instant,
    },
    /// The lease is lost, or renewal was stopped ([`Error::Closed`]). This state is final.
    Lost(Error),
}

/// Renews a lease until it is lost. Dropping it stops the renewals, and the lease expires.
#[derive(Debug)]
pub struct KeepAlive {
    state: watch::Receiver<LeaseState>,
    task: JoinHandle<()>,
}

impl KeepAlive {
    /// Starts to renew `lease`, which has the given TTL. The first renewal is sent at once. Must be
    /// called within a tokio runtime.
    pub fn start(kv: Arc<dyn Kv>, lease: i64, ttl: Duration) -> Self {
        Self::start_since(kv, lease, ttl, Instant::now())
    }

    /// Like [`start`](Self::start), for a lease that was granted or renewed by a request sent at
    /// `sent`.
    pub(crate) fn start_since(kv: Arc<dyn Kv>, lease: i64, ttl: Duration, sent: Instant) -> Self {
        let ttl = ttl.max(TTL_MIN);
        let until = sent + ttl;
        let (tx, state) = watch::channel(LeaseState::Alive { ttl, until });

        let renewals = Hedge::new(move || {
            let kv = kv.clone();
            Box::pin(async move { kv.lease_renew(lease).await })
        });
        let renewer = Renewer {
            renewals,
            lease,
            ttl,
            until,
            state: tx,
        };
        Self {
            state,
            task: spawn(renewer.run()),
        }
    }

    /// The state of the lease and its changes.
    pub fn state(&self) -> watch::Receiver<LeaseState> {
        self.state.clone()
    }

    /// Waits until the lease is lost and returns the reason.
    pub async fn lost(&self) -> Error {
        let mut state = self.state.clone();
        let found = state
            .wait_for(|state| matches!(state, LeaseState::Lost(_)))
            .await;
        match found.as_deref() {
            Ok(LeaseState::Lost(error)) => error.clone(),
            Ok(LeaseState::Alive { .. }) | Err(_) => Error::Closed,
        }
    }

    /// Stops the renewals. The state changes to [`LeaseState::Lost`] with [`Error::Closed`].
    pub fn stop(&self) {
        self.task.abort();
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Renewer {
    renewals: Hedge<LeaseKeepAliveResponse>,
    lease: i64,
    ttl: Duration,
    until: Instant,
    state: watch::Sender<LeaseState>,
}

impl Renewer {
    async fn run(mut self) {
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX.min(self.ttl / 12));
        loop {
            let pause = match self.renew().await {
                Ok(sent) => {
                    backoff.reset();
                    let period = self.ttl / 3;
                    sleep_until(cadence::pause(period).deadline().min(sent + period))
                }
                Err(error) if error.is_lease_not_found() => return self.report_lost(),
                Err(error) => {
                    debug!(lease = self.lease, %error, "lease renewal failed, retrying");
                    sleep(backoff.pause(&mut rand::rng()))
                }
            };

            if pause.deadline() >= self.until {
                sleep_until(self.until).await;
                return self.report_lost();
            }
            pause.await;
        }
    }

    /// Returns when the successful request was sent.
    async fn renew(&mut self) -> Result<Instant, Error> {
        let left = self.until.saturating_duration_since(Instant::now());
        let limit = self.renewals.timeout(self.ttl / 6).min(left);
        let renewal = self.renewals.attempt(limit).await;

        let response = renewal.result?;
        let Some(ttl_secs) = u64::try_from(response.ttl).ok().filter(|ttl| *ttl > 0) else {
            return Err(Error::LeaseLost(self.lease));
        };

        self.ttl = Duration::from_secs(ttl_secs).max(TTL_MIN);
        self.until = renewal.sent + self.ttl;
        self.state.send_replace(LeaseState::Alive {
            ttl: self.ttl,
            until: self.until,
        });
        Ok(renewal.sent)
    }

    fn report_lost(&self) {
        warn!(lease = self.lease, "lease lost");
        self.state
            .send_replace(LeaseState::Lost(Error::LeaseLost(self.lease)));
    }
}

impl Drop for Renewer {
    fn drop(&mut self) {
        self.state.send_if_modified(|state| {
            let is_stopped = matches!(state, LeaseState::Alive { .. });
            if is_stopped {
                *state = LeaseState::Lost(Error::Closed);
            }
            is_stopped
        });
    }
}
