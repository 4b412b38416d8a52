//! Active health checks of instances.
//!
//! Each channel has one task that runs all of its checks. `schedule` decides which instance is due;
//! `probe` makes the check. Checks have a timeout and run concurrently up to a limit. The balancer
//! stops using an instance after two failed checks in a row and uses it again after one success.
//!
//! The outcomes of real calls complement these checks ([`balance`](crate::balance)). They reveal a
//! failure sooner, but only for instances that receive calls.
//!
//! A channel that has made no call for 5 minutes pauses its checks, unless a call is still running.
//! On a connection with a quiet stream, the checks replace HTTP/2 pings: gRPC servers written in Go
//! close a connection after a few pings without other traffic.

mod once;
mod probe;
mod schedule;

#[doc(hidden)]
pub use once::check_once;
#[doc(hidden)]
pub use probe::{Failure, TRACE_ID, accepts_connection, refuses_connection, unsampled_headers};
use std::{
    collections::{HashMap, VecDeque},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use catena_client::cadence;
use futures_util::{StreamExt, stream::FuturesUnordered};
use rand::{SeedableRng, rngs::SmallRng};
use tokio::time::{sleep, timeout};
use tracing::info;

pub(crate) use self::probe::{GrpcProbe, HttpProbe, Probe};
use self::schedule::Schedule;
use crate::{balance::InstanceView, channel::SharedBalancer};

/// The task looks for instances that are due five times in each interval, within these limits.
const TICK_MIN: Duration = Duration::from_millis(100);
const TICK_MAX: Duration = Duration::from_secs(1);

/// Checks pause when the channel has made no call for this time and none is running. They resume
/// with its next call.
const IDLE_AFTER: Duration = Duration::from_secs(300);

/// Options of health checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The kind of check. Default: ask the instance.
    pub check: Check,
    /// The time between two checks of an instance, varied by a tenth. Default: 5 seconds.
    pub interval: Duration,
    /// Timeout of one check. Default: 2 seconds.
    pub timeout: Duration,
    /// The number of consecutive failures after which an instance is unhealthy. One success makes
    /// it healthy again. Default: 2.
    pub failures: u32,
    /// The most checks that run at the same time. Default: 16.
    pub concurrency: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            check: Check::Ask(None),
            interval: Duration::from_secs(5),
            timeout: Duration::from_secs(2),
            failures: 2,
            concurrency: 16,
        }
    }
}

/// The kind of a health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    /// Asks the instance. For gRPC this calls `grpc.health.v1.Health/Check` with the given service
    /// name, by default the empty name for the whole process. For HTTP it is a GET request to the
    /// given path, by default to `/healthz` and then to `/readyz`. An instance that does not
    /// implement the check, or requires authentication for it, counts as healthy, because it answers.
    Ask(Option<String>),
    /// Opens a TCP connection.
    Connect,
}

/// Runs the checks until the future is dropped.
pub(crate) async fn run<P: Probe>(balancer: Arc<SharedBalancer>, probe: P, options: Options) {
    let rng = SmallRng::from_rng(&mut rand::rng());
    let mut schedule = Schedule::new(options.interval, options.failures, rng);

    // Instances that are due and wait for other checks to end. None is added again before its own
    // check has ended.
    let mut due = VecDeque::new();
    let mut running = FuturesUnordered::new();

    let period = (options.interval / 5).clamp(TICK_MIN, TICK_MAX);
    let mut tick = pin!(sleep(Duration::ZERO));
    loop {
        while running.len() < options.concurrency
            && let Some(view) = due.pop_front()
        {
            running.push(check(&probe, view, options.timeout));
        }

        tokio::select! {
            Some((view, found)) = running.next(), if !running.is_empty() => {
                let failure = found.err();
                if let Some(alive) = schedule.record(view.key, failure.is_none(), balancer.now()) {
                    let instance = &view.instance;
                    info!(
                        service = %instance.service, id = instance.id, alive, ?failure,
                        "health changed"
                    );
                    balancer.set_health(view.key, alive);
                }
            }
            // This copies all instances, so it is not done after each check.
            () = &mut tick => {
                tick.set(cadence::pause(period));
                if balancer.unused_for() < IDLE_AFTER || balancer.has_running_calls() {
                    let now = balancer.now();
                    let views = balancer.candidates().into_iter();
                    let mut views: HashMap<_, _> = views.map(|view| (view.key, view)).collect();
                    schedule.set_targets(views.values().map(|view| (view.key, view.alive)), now);
                    // A check is rather early than late.
                    let keys = schedule.due(now + period - TICK_MIN).into_iter();
                    due.extend(keys.filter_map(|key| views.remove(&key)));
                }
            }
        }
    }
}

/// Checks one instance.
async fn check<P: Probe>(
    probe: &P,
    view: InstanceView,
    limit: Duration,
) -> (InstanceView, Result<(), String>) {
    let Some(endpoint) = view.endpoint.clone() else {
        return (view, Ok(()));
    };
    let found = within(limit, probe.probe(view.key, &endpoint)).await;
    (view, found.map_err(|failure| failure.to_string()))
}

async fn within(
    limit: Duration,
    check: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let late = |_elapsed| Failure::NoAnswer(format!("no response within {limit:?}"));
    timeout(limit, check).await.map_err(late)?
}
