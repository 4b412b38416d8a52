//! A new leader must not serve reads before it has committed an entry of its own term.
//!
//! A new leader does not know which entries of its log are committed. The last one may have been
//! acknowledged to a client by the old leader, which died before it announced the commit. A read in
//! this situation must wait for the first commit of the new leader; a round of heartbeats proves
//! only that no other leader exists.
//!
//! This requires a rare combination of events, so the test arranges them:
//!
//! 1. The old leader acknowledges a write. Its links are blocked before the followers learn that
//!    the write is committed.
//! 2. The old leader is killed, and a follower that has the write in its log becomes leader.
//! 3. The disk of the new leader is blocked, so that it cannot commit an entry of its own term. A
//!    read must wait, or show the last write.

use std::{sync::Arc, time::Duration};

use catena_api::etcd::etcdserverpb as pb;
use checker::history::{Meta, Recorder};

use crate::{
    clients::with_timeout,
    cluster::{Cluster, Process, Settings},
    disk::{Crash, Latency},
    sim::{self, SimRng, with_seeds},
};

/// Number of seeds. Only delays are random.
const SEEDS: u64 = 5;

/// Time limit of each step.
const TIME_LIMIT: Duration = Duration::from_secs(20);

/// Delay of the followers' acknowledgements: enough time to block the links of the old leader
/// meanwhile.
const ACKNOWLEDGEMENT_MICROS: u64 = 30_000;

/// Time at which the links are blocked: the entry has arrived, and no acknowledgement has.
const BLOCKED_AFTER: Duration = Duration::from_millis(15);

/// Duration of each sync during the election: enough time to see the new leader before its first
/// entry is durable.
const SLOW_SYNC: Duration = Duration::from_millis(100);

/// Interval at which the new leader is looked for.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Time for which the read must wait while the leader's disk is blocked: many rounds of heartbeats.
const BLOCKED: Duration = Duration::from_secs(2);

fn key() -> bytes::Bytes {
    bytes::Bytes::from_static(b"k")
}

/// Writes a key and returns the revision of the response.
async fn write(process: &Process) -> i64 {
    let kv = process.core.kv();
    let put = pb::PutRequest {
        key: key(),
        value: key(),
        ..pb::PutRequest::default()
    };
    let written = process.call(async move { kv.put(put).await });
    let response = with_timeout(TIME_LIMIT, written).await.flatten();
    let response = response.expect("a response").expect("a write");
    response.header.expect("a header").revision
}

/// Reads a key and returns the revision of the response; `None` after the time limit.
async fn read(process: &Process, timeout: Duration) -> Option<i64> {
    let kv = process.core.kv();
    let get = pb::RangeRequest {
        key: key(),
        ..pb::RangeRequest::default()
    };
    let found = process.call(async move { kv.range(get).await });
    let response = with_timeout(timeout, found).await??.ok()?;
    Some(response.header?.revision)
}

fn set_latency(cluster: &Cluster, ids: &[u64], latency: Latency) {
    for id in ids {
        cluster.disk(*id).set_latency(latency);
    }
}

/// Waits for the next leader. Its first entry is not durable yet.
async fn next_leader(cluster: &Cluster, before: u64) -> Arc<Process> {
    let end = sim::now() + TIME_LIMIT;
    loop {
        assert!(sim::now() < end, "no new leader after {before:x}");
        sim::sleep(POLL_INTERVAL).await;
        if let Some(leader) = cluster.leader().filter(|leader| leader.id != before) {
            return leader;
        }
    }
}

async fn run(rng: SimRng) {
    let settings = Settings {
        heartbeat: Duration::from_millis(100),
        election: Duration::from_millis(1000),
        ..Settings::of(3, &rng)
    };
    let cluster = Cluster::new(&rng, settings, Recorder::new(Meta::default()));
    for id in cluster.ids() {
        cluster.must_start(id).await;
    }
    let leads = || cluster.leader().is_some();
    cluster
        .wait_until("there is a leader", TIME_LIMIT, leads)
        .await;
    let old = cluster.leader().expect("a leader");
    let before = write(&old).await;
    let others: Vec<u64> = cluster
        .ids()
        .into_iter()
        .filter(|id| *id != old.id)
        .collect();
    let all_have = || {
        cluster
            .running()
            .iter()
            .all(|member| member.state().1 == before)
    };
    cluster
        .wait_until("all have the first write", TIME_LIMIT, all_have)
        .await;

    // The last write is acknowledged to its client, and only the old leader knows that it is
    // committed.
    for id in &others {
        cluster.net().set(*id, old.id, |link| {
            (link.micros_min, link.micros_max) = (ACKNOWLEDGEMENT_MICROS, ACKNOWLEDGEMENT_MICROS);
        });
    }
    let cut = async {
        sim::sleep(BLOCKED_AFTER).await;
        for id in &others {
            cluster.net().set(old.id, *id, |link| link.blocked = true);
        }
    };
    let (acknowledged, ()) = futures_util::future::join(write(&old), cut).await;
    assert_eq!(acknowledged, before + 1, "the last write is the second");
    cluster.crash(old.id, Crash::Kill);
    cluster.net().heal();

    // A follower becomes leader and cannot commit anything.
    let slow = Latency {
        spike_once_in: 1,
        spike: SLOW_SYNC,
        ..Latency::default()
    };
    set_latency(&cluster, &others, slow);
    let new = next_leader(&cluster, old.id).await;
    set_latency(&cluster, &others, Latency::default());
    let disk = cluster.disk(new.id);
    disk.set_stalled(true);
    let early = read(&new, BLOCKED).await;
    assert_eq!(
        new.state().1,
        before,
        "the new leader already knew that the last write was committed, so the test proves nothing"
    );
    assert!(
        early.is_none_or(|revision| revision >= acknowledged),
        "a read shows revision {early:?}, when {acknowledged} had been answered before it was called"
    );
    assert!(
        new.led_term().is_some(),
        "the member has lost leadership, so the test proves nothing"
    );

    // The read succeeds as soon as the disk works again.
    disk.set_stalled(false);
    let late = read(&new, TIME_LIMIT).await;
    assert!(
        late.is_some_and(|revision| revision >= acknowledged),
        "a read shows {late:?}"
    );
    cluster.assert_no_unexpected_exit();
    cluster.switch_off();
}

pub(super) fn a_new_leader_serves_no_stale_read() {
    with_seeds(sim::cluster_seeds(SEEDS), run);
}
