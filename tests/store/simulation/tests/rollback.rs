//! Members that return with an earlier state of their disk.

use super::scene::{ELECTION, SEEDS, Scene, put, settings, version};
use crate::{
    cluster::Settings,
    disk::Crash,
    sim::{self, SimRng, with_seeds},
};

/// Three members, whose log may be so short that they catch up by snapshots.
async fn start(rng: &SimRng) -> Scene {
    let settings = Settings {
        log_proposals: *rng.pick(&[(5, 1), (1000, 500)]),
        pre_vote: !rng.once_in(4),
        // The tests look for the lost writes themselves.
        may_lose_writes: true,
        ..settings(3, rng)
    };
    Scene::start(rng, settings).await
}

/// Writes a key several times through a member, and returns its version.
async fn write(scene: &Scene, rng: &SimRng, id: u64, key: &'static str) -> i64 {
    let process = scene.process(id);
    let end = sim::now() + 60 * ELECTION;
    for _ in 0..=rng.below(20) {
        while !put(&process, key).await {
            assert!(sim::now() < end, "no write succeeds");
            sim::sleep(ELECTION).await;
        }
    }
    version(&process, key)
}

async fn assert_all_have(scene: &Scene, rng: &SimRng, key: &str, expected: i64) {
    for id in scene.cluster.ids() {
        write(scene, rng, id, "barrier").await;
        assert_eq!(
            version(&scene.process(id), key),
            expected,
            "an acknowledged write is lost"
        );
    }
}

/// M10. A former leader is among them, of which no successor has an acknowledgement.
pub(super) fn each_member_catches_up_after_a_rollback() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = start(&rng).await;
        let cluster = &scene.cluster;
        for id in cluster.ids() {
            let image = cluster.image(id);
            let written = write(&scene, &rng, id, "k").await;
            sim::sleep(ELECTION).await;
            assert!(scene.process(id).node.health().rollback.is_none());

            cluster.roll_back(id, &image, None);
            sim::sleep(rng.micros(2_000_000)).await;
            cluster.must_start(id).await;
            assert_all_have(&scene, &rng, "k", written).await;
            let rollback = scene.process(id).node.health().rollback;
            assert!(
                rollback.is_some_and(|rollback| !rollback.is_pending),
                "the rollback is not reported"
            );
        }
        scene.end();
    });
}

/// K1 and M10. Only the leader has the write, and it crashes right after it has told the follower.
pub(super) fn a_rolled_back_member_elects_no_outdated_log() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = start(&rng).await;
        let (cluster, leader) = (&scene.cluster, scene.leader.id);
        let (absent, restored) = (scene.followers[0], scene.followers[1]);
        let image = cluster.image(restored);
        cluster.crash(absent, Crash::Kill);
        let written = write(&scene, &rng, leader, "k").await;

        cluster.roll_back(restored, &image, None);
        cluster
            .net()
            .set(leader, restored, |link| link.filtered = true);
        cluster.must_start(restored).await;
        sim::sleep(ELECTION).await;
        cluster.crash(leader, Crash::Kill);
        cluster.net().heal();
        cluster.crash(restored, Crash::Power);
        cluster.must_start(restored).await;
        cluster.must_start(absent).await;
        sim::sleep(15 * ELECTION).await;
        assert!(cluster.leader().is_none(), "an outdated log has won");

        cluster.must_start(leader).await;
        assert_all_have(&scene, &rng, "k", written).await;
        scene.end();
    });
}

/// K1. After a restart of all members, none remembers the acknowledgement.
pub(super) fn a_running_member_keeps_an_outdated_log_from_winning() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let scene = start(&rng).await;
        let cluster = &scene.cluster;
        let image = cluster.image(scene.followers[0]);
        cluster.crash(scene.followers[1], Crash::Kill);
        let written = write(&scene, &rng, scene.leader.id, "k").await;
        sim::sleep(ELECTION).await;

        cluster.crash(scene.leader.id, Crash::Power);
        cluster.roll_back(scene.followers[0], &image, None);
        for id in cluster.ids() {
            cluster.must_start(id).await;
        }
        sim::sleep(10 * ELECTION).await;
        assert_eq!(cluster.running().len(), 3, "an outdated log has won");
        assert_all_have(&scene, &rng, "k", written).await;
        scene.end();
    });
}

/// M11. The lost writes have a lower term than the new ones, the same or a higher one.
pub(super) fn only_the_member_with_another_history_stops() {
    with_seeds(sim::cluster_seeds(3 * SEEDS), async |rng| {
        let scene = start(&rng).await;
        let (cluster, stale) = (&scene.cluster, scene.leader.id);
        let (absent, restored) = (scene.followers[0], scene.followers[1]);
        let image = cluster.image(restored);
        cluster.crash(absent, Crash::Kill);
        for _ in 0..rng.below(3) {
            let leader = cluster.leader().expect("a leader").id;
            cluster.crash(leader, Crash::Kill);
            cluster.must_start(leader).await;
            write(&scene, &rng, stale, "lost").await;
        }
        write(&scene, &rng, stale, "lost").await;
        sim::sleep(ELECTION).await;

        // The stale member is either down or cut off while the others continue without its writes.
        cluster.net().partition(&[stale], &scene.followers, true);
        if rng.once_in(2) {
            cluster.crash(stale, Crash::Power);
        }
        cluster.roll_back(restored, &image, None);
        cluster.must_start(restored).await;
        cluster.must_start(absent).await;
        let written = write(&scene, &rng, absent, "new").await;
        let term = scene.process(absent).node.status().term;

        cluster.set_may_stop(stale, true);
        cluster.net().heal();
        cluster.must_start(stale).await;
        let process = scene.process(stale);
        let node = process.node.clone();
        let read = process
            .call(async move { node.ensure_linearizable().await })
            .await;
        assert!(
            !matches!(read, Some(Ok(()))),
            "the stale member serves a read"
        );
        scene
            .wait_until("the end of the stale member", || {
                cluster.process(stale).is_none()
            })
            .await;
        assert!(
            matches!(cluster.start(stale).await, Some(Err(_))),
            "the stale member starts again"
        );

        cluster.remove(stale);
        assert_all_have(&scene, &rng, "new", written).await;
        assert_eq!(
            scene.process(absent).node.status().term,
            term,
            "the stale member has deposed the leader"
        );
        scene.end();
    });
}
