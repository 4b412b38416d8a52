//! What clients notice when a leader fails, and which faults must not depose one. All durations are
//! virtual time.

use std::{sync::Arc, time::Duration};

use catena_api::etcd::etcdserverpb as pb;
use catena_client::request;
use checker::history::{Meta, Recorder};
use futures_util::{
    FutureExt,
    future::{join, join_all},
};

use crate::{
    cluster::{Cluster, Process, Settings},
    disk::{Crash, Latency},
    sim::{self, SimRng, with_seeds},
};

const SEEDS: u64 = 10;

const HEARTBEAT: Duration = Duration::from_millis(100);
const ELECTION: Duration = Duration::from_secs(1);

/// Time limit of each step.
const TIME_LIMIT: Duration = Duration::from_secs(20);

/// The time for an election and for the requests that have waited for it.
const TAKEOVER_MAX: Duration = Duration::from_millis(400);

/// A cluster with its first leader.
struct Scene {
    cluster: Cluster,
    leader: Arc<Process>,
    term: u64,
    followers: Vec<u64>,
}

/// Default timeouts, and a log that is never purged.
fn settings(members: usize, rng: &SimRng) -> Settings {
    Settings {
        heartbeat: HEARTBEAT,
        election: ELECTION,
        pre_vote: true,
        log_proposals: (100_000, 50_000),
        ..Settings::of(members, rng)
    }
}

impl Scene {
    async fn start(rng: &SimRng, settings: Settings) -> Self {
        let cluster = Cluster::new(rng, settings, Recorder::new(Meta::default()));
        for id in cluster.ids() {
            cluster.must_start(id).await;
        }
        for process in cluster.running() {
            let serving = process.clone();
            process
                .call(async move { serving.core.ready().await })
                .await;
        }
        sim::sleep(ELECTION).await;
        let leader = cluster.leader().expect("a leader");
        let mut followers = cluster.ids();
        followers.retain(|id| *id != leader.id);
        Self {
            term: leader.led_term().expect("it leads"),
            cluster,
            leader,
            followers,
        }
    }

    fn process(&self, id: u64) -> Arc<Process> {
        self.cluster.process(id).expect("the member runs")
    }

    fn has_later_term(&self) -> bool {
        let running = self.cluster.running();
        let mut terms = running.iter().map(|process| process.node.status().term);
        terms.any(|term| term > self.term)
    }

    /// Injects `fault` under the load of all followers. Returns the duration of the slowest request.
    async fn slowest_request(&self, rng: &SimRng, fault: impl AsyncFnOnce()) -> Duration {
        let end = sim::now() + 3 * ELECTION;
        let lease = grant(&self.leader, 60).await;
        let kinds = [Load::Write, Load::Write, Load::Read, Load::Renew(lease)];
        let mut clients = Vec::new();
        for id in &self.followers {
            for kind in kinds {
                let key = format!("client {}", clients.len());
                clients.push(run_client(self.process(*id), kind, key, rng.fork(), end));
            }
        }
        let inject = async {
            sim::sleep(HEARTBEAT + rng.micros(200_000)).await;
            fault().await;
        };
        let (slowest, ()) = join(join_all(clients), inject).await;
        slowest.into_iter().max().expect("there are clients")
    }

    fn end(self) {
        self.cluster.assert_no_unexpected_exit();
        self.cluster.switch_off();
    }
}

#[derive(Clone, Copy)]
enum Load {
    Write,
    Read,
    Renew(i64),
}

/// Sends requests until `end`. All must succeed, and each write must take effect once. Returns the
/// duration of the slowest.
async fn run_client(
    process: Arc<Process>,
    kind: Load,
    key: String,
    rng: SimRng,
    end: Duration,
) -> Duration {
    let (mut slowest, mut writes) = (Duration::ZERO, 0);
    while sim::now() < end {
        let (begin, kv, key) = (sim::now(), process.core.kv(), key.clone());
        let result = process.call(async move {
            match kind {
                Load::Write => kv.put(request::put(key, "")).await.map(drop),
                Load::Read => kv.range(request::get(key)).await.map(drop),
                Load::Renew(lease) => kv.lease_renew(lease).await.map(drop),
            }
        });
        let result = result.await.expect("the member runs");
        assert!(result.is_ok(), "a request has failed: {result:?}");
        writes += i64::from(matches!(kind, Load::Write));
        slowest = slowest.max(sim::now() - begin);
        sim::sleep(rng.micros(40_000)).await;
    }
    assert_eq!(version(&process, &key), writes, "writes of {key}");
    slowest
}

/// How often a member has applied a write of the key.
fn version(process: &Process, key: &str) -> i64 {
    let found = process.node.reader().range(&request::get(key.to_owned()));
    let (found, _) = found.expect("a local read");
    found.kvs.first().map_or(0, |kv| kv.view().version)
}

async fn put(process: &Process, key: &'static str) -> bool {
    let kv = process.core.kv();
    let written = process.call(async move { kv.put(request::put(key, "")).await });
    written.await.is_some_and(|written| written.is_ok())
}

async fn grant(process: &Process, ttl: i64) -> i64 {
    let kv = process.core.kv();
    let request = pb::LeaseGrantRequest { ttl, id: 0 };
    let granted = process.call(async move { kv.lease_grant(request).await });
    granted.await.expect("a response").expect("a lease").id
}

async fn renew(process: &Process, lease: i64) -> bool {
    let kv = process.core.kv();
    let renewed = process.call(async move { kv.lease_renew(lease).await });
    (renewed.await).is_some_and(|renewed| renewed.is_ok_and(|renewed| renewed.ttl > 0))
}

/// A1 and K8.
pub(super) fn no_request_fails_when_the_leader_dies() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = Scene::start(&rng, settings(*rng.pick(&[3, 5]), &rng)).await;
        let kill = async || scene.cluster.crash(scene.leader.id, Crash::Kill);
        let slowest = scene.slowest_request(&rng, kill).await;
        assert!(slowest < TAKEOVER_MAX, "a request took {slowest:?}");
        scene.end();
    });
}

/// A1 and K8.
pub(super) fn no_request_fails_when_the_leader_freezes() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = Scene::start(&rng, settings(*rng.pick(&[3, 5]), &rng)).await;
        let freeze = async || {
            scene.leader.pause();
            // The last message may be one heartbeat interval old.
            sim::sleep(ELECTION - HEARTBEAT).await;
            assert!(!scene.has_later_term(), "an election has begun too early");
        };
        let slowest = scene.slowest_request(&rng, freeze).await;
        let limit = ELECTION + TAKEOVER_MAX;
        assert!(slowest < limit, "a request took {slowest:?}");
        scene.end();
    });
}

/// A1: the leader's own connections still work, so its followers hear it, and receive its writes.
pub(super) fn a_leader_that_drops_all_calls_is_replaced() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = Scene::start(&rng, settings(*rng.pick(&[3, 5]), &rng)).await;
        let (net, leader) = (scene.cluster.net(), scene.leader.id);
        let filter = |id: u64| net.set(id, leader, |link| link.filtered = true);
        filter(scene.followers[0]);
        sim::sleep(8 * ELECTION).await;
        assert!(!scene.has_later_term(), "one link has deposed the leader");

        scene.followers.iter().copied().for_each(filter);
        let end = sim::now() + TIME_LIMIT;
        while scene.cluster.leader().is_none_or(|now| now.id == leader) {
            assert!(sim::now() < end, "the leader was not replaced");
            put(&scene.leader, "k").await;
            sim::sleep(rng.micros(200_000)).await;
        }
        for id in &scene.followers {
            assert!(put(&scene.process(*id), "k").await);
        }
        scene.end();
    });
}

/// A6.
pub(super) fn a_healthy_leader_is_not_deposed() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = Scene::start(&rng, settings(3, &rng)).await;
        let (cluster, leader) = (&scene.cluster, scene.leader.id);
        let (one, other) = (scene.followers[0], scene.followers[1]);
        let check = async |fault: &str| {
            sim::sleep(2 * ELECTION).await;
            assert!(!scene.has_later_term(), "{fault} has deposed the leader");
            for id in &scene.followers {
                assert!(put(&scene.process(*id), "k").await, "after {fault}");
            }
        };

        for id in &scene.followers {
            cluster.net().reject(leader, *id, true);
            cluster.net().reject(leader, *id, false);
        }
        check("a reset of all connections").await;

        for id in &scene.followers {
            cluster.net().reject(leader, *id, true);
            sim::sleep(3 * ELECTION).await;
            cluster.net().reject(leader, *id, false);
            check("a rejected link").await;
        }

        cluster.net().reject(leader, one, true);
        sim::sleep(ELECTION + rng.micros(500_000)).await;
        cluster.crash(other, Crash::Kill);
        cluster.must_start(other).await;
        sim::sleep(HEARTBEAT).await;
        cluster.net().reject(leader, one, false);
        check("a restarted follower beside a rejected link").await;

        for (id, pause) in [(leader, ELECTION * 3 / 4), (one, 3 * ELECTION)] {
            scene.process(id).pause();
            sim::sleep(pause).await;
            scene.process(id).resume_in_random_order(&rng);
            check("a pause").await;
        }

        for id in cluster.ids() {
            cluster.disk(id).set_latency(Latency {
                sync_micros_max: 300_000,
                ..Latency::default()
            });
        }
        check("a slow disk").await;
        check("a write to a slow disk").await;
        scene.end();
    });
}

/// W10: a client that requires a leader keeps its watch, although the leader must connect again.
pub(super) fn a_follower_keeps_its_leader_over_a_pause() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = Scene::start(&rng, settings(3, &rng)).await;
        let (net, follower) = (scene.cluster.net(), scene.process(scene.followers[0]));
        let mut leadership = follower.node.leadership();
        leadership.mark_unchanged();
        net.partition(&[scene.leader.id], &[follower.id], true);
        follower.pause();
        sim::sleep(10 * ELECTION).await;
        follower.resume_in_random_order(&rng);
        sim::sleep(ELECTION).await;
        net.heal();
        sim::sleep(3 * ELECTION).await;
        let has_changed = leadership.changed().now_or_never().is_some();
        assert!(!has_changed, "the follower has forgotten its leader");
        scene.end();
    });
}

/// K8: a member that receives a snapshot does not meet its batch, although the batch was applied.
pub(super) fn a_write_that_a_snapshot_contains_is_not_resent() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let settings = Settings {
            log_proposals: (5, 1),
            ..settings(3, &rng)
        };
        let scene = Scene::start(&rng, settings).await;
        let (cluster, proposer) = (&scene.cluster, scene.process(scene.followers[0]));
        let successor = scene.process(scene.followers[1]);
        cluster.net().set(scene.leader.id, proposer.id, |link| {
            link.cut = true;
        });
        let known = proposer.node.status().last_index;
        let purge_and_kill = async {
            while successor.node.status().purged <= known + 5 {
                assert!(put(&scene.leader, "other").await);
            }
            assert_eq!(version(&successor, "once"), 1);
            cluster.crash(scene.leader.id, Crash::Kill);
        };
        join(put(&proposer, "once"), purge_and_kill).await;
        assert!(put(&proposer, "after").await);
        assert_eq!(version(&proposer, "once"), 1, "the write was repeated");
        scene.end();
    });
}

/// L1: the others replace a leader that refuses them at once, while it still acknowledges renewals.
pub(super) fn renewals_of_a_rejected_leader_hold() {
    const TTL_SECS: u64 = 3;
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let settings = Settings {
            election: ELECTION * *rng.pick(&[1, 2]),
            ..settings(3, &rng)
        };
        let scene = Scene::start(&rng, settings).await;
        // The expiry is checked at intervals, which must not always hide an early deadline.
        sim::sleep(rng.micros(1_000_000)).await;
        let lease = grant(&scene.leader, TTL_SECS as i64).await;
        assert!(renew(&scene.leader, lease).await);
        for id in &scene.followers {
            scene.cluster.net().reject(scene.leader.id, *id, true);
        }
        let (mut acknowledged, mut had_successor) = (sim::now(), false);
        while renew(&scene.leader, lease).await {
            (acknowledged, had_successor) = (sim::now(), scene.has_later_term());
            sim::sleep(Duration::from_millis(5)).await;
        }
        assert!(had_successor, "no renewal came after the election");
        let follower = scene.process(scene.followers[0]);
        let has_ended = || !follower.node.reader().has_lease(lease);
        let ended = scene
            .cluster
            .wait_until("the expiry", TIME_LIMIT, has_ended);
        ended.await;
        let lasted = sim::now() - acknowledged;
        let ttl = Duration::from_secs(TTL_SECS);
        assert!(lasted >= ttl, "the lease ended too early: {lasted:?}");
        scene.end();
    });
}
