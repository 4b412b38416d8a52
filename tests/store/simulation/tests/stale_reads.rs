//! Searches for stale reads: disturbs the leader in every shared way while clients read as often as
//! possible.
//!
//! The leader serves a linearizable read after a round in which a quorum confirms its leadership
//! (ReadIndex). Clients read through every member, in particular through the old leader, while new
//! leaders accept writes. A read must show at least the highest revision that any client knew
//! before the call.
//!
//! The disturbances:
//!
//! - The leader is suspended, and then processes old requests and responses in any order.
//! - Links are blocked, so that old responses of followers arrive late and all at once.
//! - One direction is cut: the leader receives and cannot send, or sends and cannot receive.
//! - The leader is isolated while the followers restart. They forget how long they had promised not
//!   to vote, and elect a new leader at once.
//! - Messages are late and reordered, the disk is slow, or leadership is transferred.
//! - The leader is killed while all disks are slow, so that its successor serves reads before it
//!   knows what had been committed.
//!
//! This test alone detected each of these defects, which were injected to verify it: a leader that
//! trusts the acknowledgements of its last lease, a leader that answers with its commit index
//! without a round, and a follower that answers from its own state.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};

use catena_api::etcd::etcdserverpb as pb;
use checker::history::{Meta, Recorder};

use crate::{
    clients::with_timeout,
    cluster::{Cluster, Process, Settings},
    disk::{Crash, Latency},
    network::Link,
    sim::{self, SimRng, with_seeds},
};

/// Number of seeds.
const SEEDS: u64 = 50;

/// Disturbances in one run.
const FAULTS: usize = 6;

/// Longest duration of a disturbance, in milliseconds.
const FAULT_MILLIS_MAX: u64 = 1800;

/// Number of readers for each member, and number of writers.
const READERS: usize = 2;
const WRITERS: usize = 3;

/// Time limit of an operation.
const TIMEOUT: Duration = Duration::from_secs(2);

/// What all clients know together.
#[derive(Default)]
struct SharedState {
    /// The highest revision in any response.
    floor: AtomicI64,
    reads: AtomicU64,
    writes: AtomicU64,
    over: AtomicBool,
}

impl SharedState {
    fn observe(&self, revision: i64) {
        self.floor.fetch_max(revision, Ordering::Relaxed);
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }
}

fn key() -> bytes::Bytes {
    bytes::Bytes::from_static(b"k")
}

async fn write(process: &Arc<Process>) -> Option<i64> {
    let kv = process.core.kv();
    let put = pb::PutRequest {
        key: key(),
        value: key(),
        ..pb::PutRequest::default()
    };
    let written = process.call(async move { kv.put(put).await });
    let response = with_timeout(TIMEOUT, written).await??.ok()?;
    Some(response.header?.revision)
}

async fn read(process: &Arc<Process>) -> Option<i64> {
    let kv = process.core.kv();
    let get = pb::RangeRequest {
        key: key(),
        ..pb::RangeRequest::default()
    };
    let found = process.call(async move { kv.range(get).await });
    let response = with_timeout(TIMEOUT, found).await??.ok()?;
    Some(response.header?.revision)
}

async fn writer(cluster: Cluster, shared: Arc<SharedState>, rng: SimRng) {
    while !shared.is_over() {
        sim::sleep(rng.micros(20_000)).await;
        let Some(process) = cluster.process(*rng.pick(&cluster.ids())) else {
            continue;
        };
        if let Some(revision) = write(&process).await {
            shared.observe(revision);
            shared.writes.fetch_add(1, Ordering::Relaxed);
        }
    }
}

async fn reader(cluster: Cluster, shared: Arc<SharedState>, rng: SimRng, id: u64) {
    while !shared.is_over() {
        sim::sleep(rng.micros(10_000)).await;
        let Some(process) = cluster.process(id) else {
            continue;
        };

        let floor = shared.floor.load(Ordering::Relaxed);
        let Some(revision) = read(&process).await else {
            continue;
        };
        assert!(
            revision >= floor,
            "a read through member {id:x} shows revision {revision}, when {floor} had been answered before it was called"
        );
        shared.observe(revision);
        shared.reads.fetch_add(1, Ordering::Relaxed);
    }
}

/// Disturbs leaders.
struct LeaderFaults {
    cluster: Cluster,
    rng: SimRng,
}

impl LeaderFaults {
    async fn wait(&self) {
        sim::sleep(Duration::from_millis(self.rng.below(FAULT_MILLIS_MAX))).await;
    }

    async fn inject_one(&self) {
        let leader = loop {
            sim::sleep(Duration::from_millis(20)).await;
            if let Some(leader) = self.cluster.leader() {
                break leader;
            }
        };
        let ids = self.cluster.ids().into_iter();
        let others: Vec<_> = ids.filter(|id| *id != leader.id).collect();

        let fault = self.rng.below(10);
        sim::trace(|| format!("fault {fault} on member {:x}", leader.id));
        match fault {
            0 => self.pause(&leader).await,
            1 => {
                self.change_links(&others, leader.id, |link| link.blocked = true)
                    .await
            }
            2 => {
                self.change_links(&[leader.id], others[0], |link| link.blocked = true)
                    .await
            }
            3 => {
                self.change_links(&others, leader.id, |link| link.cut = true)
                    .await
            }
            4 => self.cut_outgoing(&leader, &others).await,
            5 => self.restart_followers(&leader, &others).await,
            6 => self.delay_leader(&leader, &others).await,
            7 | 8 => self.kill_with_slow_disks(&leader, &others).await,
            _ => self.pause_during_transfer(&leader, &others).await,
        }

        self.cluster.net().heal();
        sim::sleep(Duration::from_millis(self.rng.below(700))).await;
    }

    async fn pause(&self, leader: &Process) {
        leader.pause();
        self.wait().await;
        leader.resume_in_random_order(&self.rng);
    }

    async fn change_links(&self, from: &[u64], to: u64, change: fn(&mut Link)) {
        for from in from {
            self.cluster.net().set(*from, to, change);
        }
        self.wait().await;
        for from in from {
            let healthy = Link::default();
            self.cluster.net().set(*from, to, |link| *link = healthy);
        }
        sim::sleep(self.rng.micros(300_000)).await;
    }

    /// Cuts the links from the leader: it receives, but cannot send.
    async fn cut_outgoing(&self, leader: &Process, others: &[u64]) {
        for to in others {
            self.cluster
                .net()
                .set(leader.id, *to, |link| link.cut = true);
        }
        self.wait().await;
    }

    /// Isolates or suspends the leader, and restarts the followers, which forget their promises to
    /// it.
    async fn restart_followers(&self, leader: &Process, others: &[u64]) {
        let net = self.cluster.net();
        match self.rng.once_in(2) {
            true => net.partition(&[leader.id], others, true),
            false => leader.pause(),
        }
        for id in others {
            self.cluster.crash(*id, Crash::Kill);
        }
        for id in others {
            self.cluster.must_start(*id).await;
        }
        self.wait().await;
        leader.resume_in_random_order(&self.rng);
    }

    /// Delays all messages of the leader, slows its disk down and restarts a follower.
    async fn delay_leader(&self, leader: &Process, others: &[u64]) {
        for other in others {
            for (from, to) in [(leader.id, *other), (*other, leader.id)] {
                let micros_max = *self.rng.pick(&[1_000, 100_000, 600_000]);
                self.cluster
                    .net()
                    .set(from, to, |link| link.micros_max = micros_max);
            }
        }

        let disk = self.cluster.disk(leader.id);
        disk.set_latency(Latency {
            sync_micros_max: 200_000,
            ..Latency::default()
        });

        let id = *self.rng.pick(others);
        self.cluster.crash(id, Crash::Power);
        self.cluster.must_start(id).await;
        self.wait().await;
        disk.set_latency(Latency::default());
    }

    /// Kills the leader while all disks are slow, so that its successor leads for a long time
    /// before it can commit an entry.
    async fn kill_with_slow_disks(&self, leader: &Process, others: &[u64]) {
        let set_syncs = |sync_micros_max| {
            for id in others {
                self.cluster.disk(*id).set_latency(Latency {
                    sync_micros_max,
                    ..Latency::default()
                });
            }
        };

        set_syncs(300_000);
        sim::sleep(self.rng.micros(500_000)).await;
        self.cluster.crash(leader.id, Crash::Kill);
        self.wait().await;
        sim::sleep(Duration::from_millis(FAULT_MILLIS_MAX)).await;
        set_syncs(Latency::default().sync_micros_max);
        self.cluster.must_start(leader.id).await;
    }

    /// Starts a transfer of leadership and suspends the leader in the middle of it.
    async fn pause_during_transfer(&self, leader: &Arc<Process>, others: &[u64]) {
        let (serving, to) = (leader.clone(), *self.rng.pick(others));
        let moves = leader.call(async move { serving.core.move_leader(to).await });
        let stops = async {
            sim::sleep(self.rng.micros(20_000)).await;
            leader.pause();
            self.wait().await;
            leader.resume_in_random_order(&self.rng);
        };
        futures_util::future::join(with_timeout(TIMEOUT, moves), stops).await;
    }
}

async fn run(rng: SimRng) {
    let settings = Settings {
        heartbeat: Duration::from_millis(*rng.pick(&[50, 100])),
        election: Duration::from_millis(*rng.pick(&[500, 1000])),
        ..Settings::of(*rng.pick(&[3, 3, 5]), &rng)
    };
    let cluster = Cluster::new(&rng, settings, Recorder::new(Meta::default()));
    for id in cluster.ids() {
        cluster.must_start(id).await;
    }

    let shared = Arc::new(SharedState::default());
    for id in cluster.ids() {
        for _ in 0..READERS {
            sim::spawn(reader(cluster.clone(), shared.clone(), rng.fork(), id));
        }
    }

    for _ in 0..WRITERS {
        sim::spawn(writer(cluster.clone(), shared.clone(), rng.fork()));
    }

    let faults = LeaderFaults {
        cluster: cluster.clone(),
        rng: rng.fork(),
    };
    for _ in 0..FAULTS {
        faults.inject_one().await;
        cluster.assert_no_unexpected_exit();
    }

    shared.over.store(true, Ordering::Relaxed);
    sim::sleep(TIMEOUT).await;
    cluster.switch_off();

    let (reads, writes) = (&shared.reads, &shared.writes);
    assert!(reads.load(Ordering::Relaxed) > 0, "no read succeeded");
    assert!(writes.load(Ordering::Relaxed) > 0, "no write succeeded");
}

pub(super) fn no_read_is_stale_during_leader_faults() {
    with_seeds(sim::cluster_seeds(SEEDS), run);
}
