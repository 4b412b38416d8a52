//! Leaders that fail only in part. All durations are virtual time.

use std::time::Duration;

use futures_util::future::join3;

use super::scene::{ELECTION, SEEDS, Scene, grant, put, renew, settings};
use crate::{
    disk::{Crash, Latency},
    sim::{self, with_seeds},
};

/// A7. The leader's own clients keep its log growing.
pub(super) fn no_request_fails_when_calls_to_a_busy_leader_are_dropped() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = Scene::start(&rng, settings(*rng.pick(&[3, 5]), &rng)).await;
        sim::sleep(rng.micros(1_000_000)).await;
        let follower = scene.process(scene.followers[0]);
        let lease = grant(&follower, 2).await;
        sim::sleep(ELECTION / 4).await;

        let drop_calls = async || {
            for id in &scene.followers {
                scene
                    .cluster
                    .net()
                    .set(*id, scene.leader.id, |link| link.filtered = true);
            }
        };
        let end = sim::now() + 4 * ELECTION;
        let writes = async {
            while sim::now() < end {
                put(&scene.leader, "busy").await;
                sim::sleep(rng.micros(5_000)).await;
            }
        };
        let renewals = async {
            while sim::now() < end {
                sim::sleep(ELECTION / 2).await;
                assert!(renew(&follower, lease).await, "a renewed lease has ended");
            }
        };
        let (slowest, (), ()) =
            join3(scene.slowest_request(&rng, drop_calls), writes, renewals).await;
        assert!(slowest < 3 * ELECTION, "a request took {slowest:?}");
        scene.end();
    });
}

/// A4 and A7.
pub(super) fn a_leader_whose_disk_hangs_hands_over() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = Scene::start(&rng, settings(*rng.pick(&[3, 5]), &rng)).await;
        let disk = scene.cluster.disk(scene.leader.id);
        let slowest = scene
            .slowest_request(&rng, async || disk.set_stalled(true))
            .await;
        assert!(slowest < ELECTION / 2, "a request took {slowest:?}");
        assert!(scene.has_later_term(), "the leader has not handed over");
        let health = scene.leader.node.health();
        assert!(
            health.is_disk_faulty && health.sync_age > 2 * ELECTION,
            "{health:?}"
        );

        disk.set_stalled(false);
        scene
            .wait_until("a healthy disk", || {
                !scene.leader.node.health().is_disk_faulty
            })
            .await;
        assert!(put(&scene.leader, "k").await);
        scene.end();
    });
}

/// A6.
pub(super) fn slow_disks_on_all_members_depose_no_leader() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let mut settings = settings(3, &rng);
        settings.segment_bytes = 1 << 20;
        let scene = Scene::start(&rng, settings).await;
        let slow = Latency {
            spike_once_in: 1,
            spike: Duration::from_secs(2),
            ..Latency::default()
        };
        for id in scene.cluster.ids() {
            scene.cluster.disk(id).set_latency(slow);
        }

        let end = sim::now() + 20 * ELECTION;
        let writes = async |id| {
            while sim::now() < end {
                assert!(
                    put(&scene.process(id), "k").await,
                    "slow disks have failed a write"
                );
                sim::sleep(rng.micros(1_000_000)).await;
            }
        };
        let watch = async {
            while sim::now() < end {
                for process in scene.cluster.running() {
                    let has_leader = process.node.status().leader == Some(scene.leader.id);
                    assert!(
                        has_leader && !process.node.health().is_disk_faulty,
                        "slow disks have made a member unready"
                    );
                }
                sim::sleep(ELECTION / 10).await;
            }
        };
        join3(writes(scene.leader.id), writes(scene.followers[0]), watch).await;
        assert!(
            !scene.has_later_term(),
            "slow disks have deposed the leader"
        );
        scene.end();
    });
}

/// A8. Reads still succeed, because they need no disk.
pub(super) fn a_leader_that_cannot_commit_reports_it() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = Scene::start(&rng, settings(3, &rng)).await;
        let node = &scene.leader.node;
        let entries = node.status().last_index;
        sim::sleep(10 * ELECTION).await;
        assert_eq!(node.status().last_index, entries, "an idle cluster writes");
        assert_eq!(node.health().stalled, Duration::ZERO);

        let disk = scene.cluster.disk(scene.leader.id);
        scene.cluster.crash(scene.followers[0], Crash::Kill);
        disk.set_stalled(true);
        assert!(!put(&scene.leader, "k").await);
        assert!(
            node.health().stalled > 6 * ELECTION,
            "the stall is not reported"
        );
        assert!(!scene.has_later_term() && !node.health().is_disk_faulty);

        disk.set_stalled(false);
        scene
            .wait_until("progress", || node.health().stalled.is_zero())
            .await;
        scene.end();
    });
}
