//! A cluster with default timeouts and its clients, for tests that follow a script.

use std::{sync::Arc, time::Duration};

use catena_api::etcd::etcdserverpb as pb;
use catena_client::request;
use checker::history::{Meta, Recorder};
use futures_util::future::{join, join_all};

use crate::{
    cluster::{Cluster, Process, Settings},
    sim::{self, SimRng},
};

pub(super) const SEEDS: u64 = 10;

pub(super) const HEARTBEAT: Duration = Duration::from_millis(100);
pub(super) const ELECTION: Duration = Duration::from_secs(1);

/// Time limit of each step.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(20);

/// A cluster with its first leader.
pub(super) struct Scene {
    pub(super) cluster: Cluster,
    pub(super) leader: Arc<Process>,
    term: u64,
    pub(super) followers: Vec<u64>,
}

/// Default timeouts, and a log that is never purged.
pub(super) fn settings(members: usize, rng: &SimRng) -> Settings {
    Settings {
        heartbeat: HEARTBEAT,
        election: ELECTION,
        pre_vote: true,
        log_proposals: (100_000, 50_000),
        ..Settings::of(members, rng)
    }
}

impl Scene {
    pub(super) async fn start(rng: &SimRng, settings: Settings) -> Self {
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

    pub(super) fn process(&self, id: u64) -> Arc<Process> {
        self.cluster.process(id).expect("the member runs")
    }

    pub(super) fn has_later_term(&self) -> bool {
        let running = self.cluster.running();
        let mut terms = running.iter().map(|process| process.node.status().term);
        terms.any(|term| term > self.term)
    }

    /// Injects `fault` under the load of all followers. Returns the duration of the slowest request.
    pub(super) async fn slowest_request(
        &self,
        rng: &SimRng,
        fault: impl AsyncFnOnce(),
    ) -> Duration {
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

    pub(super) async fn wait_until(&self, what: &str, done: impl Fn() -> bool) {
        self.cluster.wait_until(what, TIME_LIMIT, done).await;
    }

    pub(super) fn end(self) {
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
pub(super) fn version(process: &Process, key: &str) -> i64 {
    let found = process.node.reader().range(&request::get(key.to_owned()));
    let (found, _) = found.expect("a local read");
    found.kvs.first().map_or(0, |kv| kv.view().version)
}

pub(super) async fn put(process: &Process, key: &'static str) -> bool {
    let kv = process.core.kv();
    let written = process.call(async move { kv.put(request::put(key, "")).await });
    written.await.is_some_and(|written| written.is_ok())
}

pub(super) async fn grant(process: &Process, ttl: i64) -> i64 {
    let kv = process.core.kv();
    let request = pb::LeaseGrantRequest { ttl, id: 0 };
    let granted = process.call(async move { kv.lease_grant(request).await });
    granted.await.expect("a response").expect("a lease").id
}

pub(super) async fn renew(process: &Process, lease: i64) -> bool {
    let kv = process.core.kv();
    let renewed = process.call(async move { kv.lease_renew(lease).await });
    (renewed.await).is_some_and(|renewed| renewed.is_ok_and(|renewed| renewed.ttl > 0))
}
