//! Overload: four times the load that the members can handle.
//!
//! Three members share a fraction of one processor. First, workers that wait for each response
//! measure the members' capacity. Then puts are sent at four times that rate for 30 seconds,
//! without waiting for responses.
//!
//! The case checks:
//! - goodput does not collapse: its mean is most of the measured capacity;
//! - refused requests get etcd's error texts;
//! - a lease that is renewed continuously stays alive, and at least one renewal succeeds in every
//!   period as long as its TTL;
//! - the leader keeps its leadership;
//! - memory is bounded, as in every case.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Result, ensure};
use catena_api::errors;
use framework::{Client, CpuQuota, programs::MissingProgram};
use parking_lot::Mutex;
use tokio::{
    task::JoinHandle,
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};
use tonic::Code;

use crate::testbed::{Case, Testbed, case};

/// Share of one processor for all members, in percent. It is small, so that the load generator fits
/// on the same machine.
const CPU_PERCENT: u64 = 40;

/// The highest offered load, in puts per second. Beyond it, the load generator itself would be the
/// bottleneck.
const RATE_MAX: f64 = 32_000.0;

/// Workers that measure the capacity: enough to fill batches on every member.
const WORKERS: usize = 400;

/// How long the capacity is measured, after a warm-up of the same length.
const MEASUREMENT: Duration = Duration::from_secs(5);

/// How long the excessive load is offered.
const OVERLOAD_DURATION: Duration = Duration::from_secs(30);

/// Offered load as a multiple of the capacity.
const OVERLOAD_FACTOR: f64 = 4.0;

/// Interval between bursts of puts.
const BURST_INTERVAL: Duration = Duration::from_millis(20);

/// Connections to each member.
const CONNECTIONS: usize = 6;

/// Limit for puts in flight: 1000 for each connection. Puts beyond it are counted but not sent.
const IN_FLIGHT_MAX: u64 = 18_000;

/// A put without a response within this time has failed.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The lowest accepted ratio of mean goodput to the capacity. On an idle machine it is about 0.8 to
/// 0.9. Beside a build, which takes varying amounts of processor time from the load and the members,
/// goodput fluctuates more. No other case runs at the same time.
const GOODPUT_RATIO_MIN: f64 = 0.6;

/// Changes of leadership that are tolerated. Overload itself causes none. But on a machine that
/// gives the leader no processor time for a whole election timeout of one second, the other members
/// rightly elect another.
const LEADER_CHANGES_MAX: u64 = 1;

/// TTL of the lease that must survive. At least one renewal must succeed in every period of this
/// length.
const LEASE_TTL: Duration = Duration::from_secs(20);

/// Pause between renewals.
const RENEWAL_PAUSE: Duration = Duration::from_millis(500);

pub(crate) const CASES: &[Case] = &[case!(goodput_does_not_collapse).members(3)];

async fn goodput_does_not_collapse(testbed: &Testbed) -> Result<()> {
    // Requests and connections of the load: 16,000 of a few kilobytes each.
    testbed.limit_growth(256);

    let members = &testbed.cluster.members;
    let pids: Vec<u32> = members.iter().filter_map(|member| member.pid()).collect();
    let quota = CpuQuota::new(&pids, CPU_PERCENT)
        .map_err(|error| MissingProgram::new("a CPU quota for processes", error))?;
    let clients = clients(testbed)?;
    let capacity = capacity(&clients).await?;

    let before = testbed.client()?.status().await?;
    let lease = RenewedLease::start(testbed).await?;
    let rate = (OVERLOAD_FACTOR * capacity).min(RATE_MAX);
    let load = offer(&clients, rate).await?;
    let renewals = lease.stop().await?;
    let after = testbed.client()?.status().await?;
    let moves = after.raft_term - before.raft_term;
    println!("overload: offered {rate:.0} puts/s; {}", load.describe());

    // The store has grown meanwhile, which lowers its capacity.
    let capacity_after = self::capacity(&clients).await?;
    println!(
        "overload: capacity {capacity:.0} puts/s before and {capacity_after:.0} after; goodput under load: mean {:.0}, best {:.0}, \
         last {:.0}",
        load.mean, load.best, load.last
    );
    println!("overload: leadership moved {moves} times; {renewals}");
    ensure!(
        quota.throttled()? > 0,
        "the members never used up their share of the processor"
    );

    // The speed of the machine may have changed meanwhile.
    load.check(capacity.min(capacity_after))?;
    renewals.check()?;
    ensure!(
        moves <= LEADER_CHANGES_MAX,
        "leadership moved {moves} times"
    );
    Ok(())
}

fn clients(testbed: &Testbed) -> Result<Vec<Client>> {
    let members = testbed.cluster.members.iter();
    members
        .flat_map(|member| (0..CONNECTIONS).map(|_| member.client()))
        .collect()
}

/// Measures the capacity in puts per second: each worker waits for its response before the next
/// put.
async fn capacity(clients: &[Client]) -> Result<f64> {
    let (done, stopped) = (
        Arc::new(AtomicU64::new(0)),
        Arc::new(AtomicBool::new(false)),
    );
    let workers: Vec<JoinHandle<()>> = (0..WORKERS)
        .map(|worker| {
            let client = clients[worker % clients.len()].clone();
            let (done, stopped) = (done.clone(), stopped.clone());
            tokio::spawn(async move {
                while !stopped.load(Ordering::Relaxed) {
                    if client.put(format!("load/{worker}"), "v").await.is_ok() {
                        done.fetch_add(1, Ordering::Relaxed);
                    }
                }
            })
        })
        .collect();

    sleep(MEASUREMENT).await;
    let (begin, from) = (Instant::now(), done.load(Ordering::Relaxed));
    sleep(MEASUREMENT).await;
    let count = done.load(Ordering::Relaxed) - from;
    let took = begin.elapsed();
    stopped.store(true, Ordering::Relaxed);
    for worker in workers {
        worker.await?;
    }
    Ok(count as f64 / took.as_secs_f64())
}

/// The results of the offered load.
#[derive(Default)]
struct Load {
    /// Acknowledged puts per second over the whole time.
    mean: f64,
    /// Acknowledged puts per second in the best five seconds.
    best: f64,
    /// Acknowledged puts per second in the last five seconds.
    last: f64,
    offered: u64,
    /// Puts that were not sent, because too many were in flight.
    unsent: u64,
    failed: BTreeMap<(String, String), u64>,
}

impl Load {
    fn describe(&self) -> String {
        let Self {
            offered, unsent, ..
        } = self;
        let failed = self.failed.iter();
        let failed: Vec<_> = failed
            .map(|((code, text), count)| format!("{count} × {code} {text:?}"))
            .collect();
        format!(
            "{offered} offered, {unsent} of them never sent; {}",
            failed.join(", ")
        )
    }

    /// Checks that goodput has not collapsed, and that only etcd's errors for overload and for a
    /// leader that got no processor time occurred.
    fn check(&self, capacity: f64) -> Result<()> {
        ensure!(
            self.mean >= GOODPUT_RATIO_MIN * capacity,
            "goodput collapsed: {:.0} puts/s on average, with a capacity of {capacity:.0}",
            self.mean
        );

        let known = [
            errors::TOO_MANY_REQUESTS.text,
            errors::TIMEOUT.text,
            errors::TIMEOUT_LEADER_FAILURE.text,
            errors::LEADER_CHANGED.text,
            errors::NO_LEADER.text,
            NO_RESPONSE,
        ];

        for (code, text) in self.failed.keys() {
            ensure!(known.contains(&text.as_str()), "{code} {text}");
        }

        let refused = self
            .failed
            .keys()
            .any(|(_, text)| text == errors::TOO_MANY_REQUESTS.text);
        ensure!(refused || self.unsent > 0, "no request was refused");
        Ok(())
    }
}

/// Error text for a put without a response in time: it was still queued for its connection.
const NO_RESPONSE: &str = "no answer in time";

struct Counts {
    good: AtomicU64,
    in_flight: AtomicU64,
    failed: Mutex<BTreeMap<(String, String), u64>>,
}

/// Sends `rate` puts per second without waiting for responses.
async fn offer(clients: &[Client], rate: f64) -> Result<Load> {
    let counts = Arc::new(Counts {
        good: AtomicU64::new(0),
        in_flight: AtomicU64::new(0),
        failed: Mutex::default(),
    });

    let mut load = Load::default();
    let mut ticks = interval(BURST_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);

    let begin = Instant::now();
    let (mut window, mut window_good) = (begin, 0);
    while begin.elapsed() < OVERLOAD_DURATION {
        ticks.tick().await;
        let due = (begin.elapsed().as_secs_f64() * rate) as u64;
        while load.offered < due {
            load.offered += 1;
            if counts.in_flight.load(Ordering::Relaxed) >= IN_FLIGHT_MAX {
                load.unsent += 1;
                continue;
            }
            let client = &clients[load.offered as usize % clients.len()];
            counts.in_flight.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(put(client.clone(), load.offered % 1000, counts.clone()));
        }

        if window.elapsed() >= MEASUREMENT {
            let good = counts.good.load(Ordering::Relaxed);
            let rate = (good - window_good) as f64 / window.elapsed().as_secs_f64();
            load.best = load.best.max(rate);
            load.last = rate;
            (window, window_good) = (Instant::now(), good);
        }
    }

    load.mean = counts.good.load(Ordering::Relaxed) as f64 / begin.elapsed().as_secs_f64();
    load.failed = counts.failed.lock().clone();
    Ok(load)
}

async fn put(client: Client, key: u64, counts: Arc<Counts>) {
    let answer = timeout(RESPONSE_TIMEOUT, client.put(format!("load/{key}"), "v")).await;
    counts.in_flight.fetch_sub(1, Ordering::Relaxed);
    let (code, text) = match answer {
        Ok(Ok(_)) => {
            counts.good.fetch_add(1, Ordering::Relaxed);
            return;
        }
        Ok(Err(status)) if status.code() == Code::Cancelled => return,
        Ok(Err(status)) => (format!("{:?}", status.code()), status.message().to_owned()),
        Err(_) => (String::new(), NO_RESPONSE.to_owned()),
    };
    *counts.failed.lock().entry((code, text)).or_default() += 1;
}

/// A lease that is renewed continuously, each time on a new stream.
struct RenewedLease {
    client: Client,
    id: i64,
    stopped: Arc<AtomicBool>,
    task: JoinHandle<Result<RenewalStats>>,
}

/// The results of the renewals.
struct RenewalStats {
    good: u64,
    failed: u64,
    /// The longest duration of a successful renewal.
    slowest: Duration,
    /// The longest time without a successful renewal.
    longest_gap: Duration,
}

impl RenewedLease {
    async fn start(testbed: &Testbed) -> Result<Self> {
        let client = testbed.client()?;
        let id = client.grant(LEASE_TTL.as_secs() as i64, 0).await?.id;
        let stopped = Arc::new(AtomicBool::new(false));
        let task = tokio::spawn(renew(client.clone(), id, stopped.clone()));
        Ok(Self {
            client,
            id,
            stopped,
            task,
        })
    }

    /// Stops the renewals. The lease must still be alive.
    async fn stop(self) -> Result<RenewalStats> {
        self.stopped.store(true, Ordering::Relaxed);
        let renewals = self.task.await??;
        let left = self.client.time_to_live(self.id).await?;
        ensure!(left.ttl > 0, "the lease has expired");
        Ok(renewals)
    }
}

async fn renew(client: Client, id: i64, stopped: Arc<AtomicBool>) -> Result<RenewalStats> {
    let mut renewals = RenewalStats {
        good: 0,
        failed: 0,
        slowest: Duration::ZERO,
        longest_gap: Duration::ZERO,
    };

    let mut last = Instant::now();
    while !stopped.load(Ordering::Relaxed) {
        let begin = Instant::now();
        // A renewal that finds no leader or gets no response in time is retried while the lease
        // lives.
        match timeout(RESPONSE_TIMEOUT, client.keep_alive(id)).await {
            Ok(Ok(Some(answer))) => {
                ensure!(answer.ttl > 0, "the lease was lost");
                renewals.good += 1;
                renewals.slowest = renewals.slowest.max(begin.elapsed());
                renewals.longest_gap = renewals.longest_gap.max(last.elapsed());
                last = Instant::now();
            }
            Ok(Ok(None) | Err(_)) | Err(_) => renewals.failed += 1,
        }
        sleep(RENEWAL_PAUSE).await;
    }
    renewals.longest_gap = renewals.longest_gap.max(last.elapsed());
    Ok(renewals)
}

impl RenewalStats {
    fn check(&self) -> Result<()> {
        ensure!(self.good > 0, "no renewal succeeded");
        ensure!(
            self.longest_gap < LEASE_TTL,
            "renewals were starved: none succeeded for {:?}",
            self.longest_gap
        );
        Ok(())
    }
}

impl fmt::Display for RenewalStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            good,
            failed,
            slowest,
            longest_gap,
        } = self;
        write!(
            f,
            "{good} renewals succeeded and {failed} did not, the slowest took {slowest:?}, the longest time without one was \
             {longest_gap:?}"
        )
    }
}
