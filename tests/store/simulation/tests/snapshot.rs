//! A follower that needs purged entries. In real time, a slow machine would end the transfer with a
//! timeout or an election, and the leader would rightly send another snapshot.

use futures_util::future::join_all;

use super::scene::{SEEDS, Scene, put, settings, version};
use crate::{
    cluster::{Process, Settings},
    disk::Crash,
    sim::{self, with_seeds},
};

const KEY: &str = "key";

pub(super) fn one_snapshot_is_enough_however_much_is_written_meanwhile() {
    with_seeds(sim::cluster_seeds(SEEDS), async |rng| {
        let settings = Settings {
            log_proposals: (100, 10),
            ..settings(3, &rng)
        };
        let scene = Scene::start(&rng, settings).await;
        let leader = &scene.leader;
        let away = scene.followers[0];
        let witness = scene.process(scene.followers[1]);
        let net = scene.cluster.net();

        scene.cluster.crash(away, Crash::Kill);
        write_until_purged(leader, leader).await;

        net.set(leader.id, away, |link| {
            link.damages_snapshots = false;
            link.holds_snapshots = true;
        });
        scene.cluster.must_start(away).await;
        let is_in_flight = || net.snapshots_to(away) > 0;
        scene.wait_until("a snapshot", is_in_flight).await;

        // The other follower shows how far the leader would purge its log without the transfer.
        for _ in 0..2 {
            write_until_purged(leader, &witness).await;
        }

        net.set(leader.id, away, |link| link.holds_snapshots = false);
        let has_all = || version(&scene.process(away), KEY) == version(leader, KEY);
        scene.wait_until("the last write", has_all).await;

        assert_eq!(net.snapshots_to(away), 1, "the number of snapshots");
        scene.end();
    });
}

/// Writes until `member` has purged more entries than the leader has now.
async fn write_until_purged(leader: &Process, member: &Process) {
    let last_index = leader.node.status().last_index;
    while member.node.status().purged <= last_index + 1 {
        let written = join_all((0..50).map(|_| put(leader, KEY))).await;
        assert!(!written.contains(&false), "a write has failed");
    }
}
