//! What clients notice when a leader fails, and which faults must not depose one. All durations are
//! virtual time.

use std::time::Duration;

use futures_util::{FutureExt, future::join};

use super::scene::{
    ELECTION, HEARTBEAT, SEEDS, Scene, TIME_LIMIT, grant, put, renew, settings, version,
};
use crate::{
    cluster::Settings,
    disk::{Crash, Latency},
    sim::{self, with_seeds},
};

/// The time for an election and for the requests that have waited for it.
const TAKEOVER_MAX: Duration = Duration::from_millis(400);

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
