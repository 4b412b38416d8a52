//! Clusters of three members: forwarding between members, and changes of leader.

use std::time::{Duration, Instant};

use catena_api::etcd::etcdserverpb as pb;
use catena_runtime::Runtime;
use catena_server::{InitialState, Member, ServerConfig, Url};
use catena_store::backend::Engine;
use framework::free_port;
use tempfile::TempDir;
use tokio_stream::{StreamExt, iter, wrappers::ReceiverStream};
use tonic::{Code, Request};

use crate::{
    fixture::{MemberFixture, assert_error, connect, get, put, with_timeout},
    reclaim,
};

/// The members of a cluster.
pub(crate) struct Cluster {
    pub(crate) members: Vec<MemberFixture>,
    /// Names and peer URLs, as in `--initial-cluster`.
    initial: Vec<(String, String)>,
}

fn config(dir: &TempDir, name: &str, port: u16, initial: &[(String, String)]) -> ServerConfig {
    let mut config = crate::fixture::config(dir);
    config.name = name.to_owned();
    config.listen_peer = vec![Url::http("127.0.0.1", port)];
    config.advertise_peer = vec![format!("http://127.0.0.1:{port}")];
    config.initial_cluster = initial.to_vec();
    config.heartbeat = Duration::from_millis(50);
    // An election begins after 1.5 times this duration, so not when the machine pauses for a second.
    config.election = Duration::from_millis(1000);
    config.engine = Engine::Memory;
    config
}

async fn start(config: ServerConfig, dir: TempDir) -> MemberFixture {
    let member = Member::start(config, Runtime::system()).await.unwrap();
    let channel = connect(&member).await;
    MemberFixture {
        member,
        channel,
        dir,
    }
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        Self::start_with(Engine::Memory).await
    }

    async fn start_with(engine: Engine) -> Self {
        Self::start_adjusted(|config| config.engine = engine).await
    }

    async fn start_adjusted(adjust: impl Fn(&mut ServerConfig)) -> Self {
        let ports = [free_port(), free_port(), free_port()];
        let initial: Vec<_> = ports
            .iter()
            .enumerate()
            .map(|(number, port)| (format!("m{number}"), format!("http://127.0.0.1:{port}")))
            .collect();

        let mut members = Vec::new();
        for (number, port) in ports.into_iter().enumerate() {
            let dir = tempfile::tempdir().unwrap();
            let mut config = config(&dir, &format!("m{number}"), port, &initial);
            adjust(&mut config);
            members.push(start(config, dir).await);
        }

        for fixture in &members {
            with_timeout(fixture.member.ready()).await;
        }
        Self { members, initial }
    }

    /// Waits for a leader. Returns its index.
    async fn leader(&self) -> usize {
        with_timeout(async {
            loop {
                if let Some(index) = self
                    .members
                    .iter()
                    .position(|fixture| fixture.member.is_leader())
                {
                    return index;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await
    }

    async fn follower(&self) -> usize {
        (self.leader().await + 1) % self.members.len()
    }

    /// Adds and starts a member, without waiting until it is ready.
    async fn join(&mut self, learner: bool) -> usize {
        let port = free_port();
        let url = format!("http://127.0.0.1:{port}");
        let add = pb::MemberAddRequest {
            peer_urls: vec![url.clone()],
            is_learner: learner,
        };

        with_timeout(async {
            // A member can be added only when enough members answer heartbeats.
            while let Err(status) = self.members[0].cluster().member_add(add.clone()).await {
                assert_eq!(status.message(), "etcdserver: unhealthy cluster");
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        })
        .await;
        self.initial.push(("joined".to_owned(), url));

        let dir = tempfile::tempdir().unwrap();
        let mut config = config(&dir, "joined", port, &self.initial);
        config.initial_state = InitialState::Existing;
        self.members.push(start(config, dir).await);
        self.members.len() - 1
    }
}

async fn remaining(fixture: &MemberFixture, id: i64) -> i64 {
    let request = pb::LeaseTimeToLiveRequest { id, keys: false };
    let shown = with_timeout(fixture.lease().lease_time_to_live(request))
        .await
        .unwrap();
    shown.into_inner().ttl
}

async fn renew(fixture: &MemberFixture, id: i64) -> i64 {
    let requests = iter([pb::LeaseKeepAliveRequest { id }]);
    let mut answers = fixture
        .lease()
        .lease_keep_alive(requests)
        .await
        .unwrap()
        .into_inner();
    with_timeout(answers.next()).await.unwrap().unwrap().ttl
}

async fn grant(fixture: &MemberFixture, id: i64, ttl: i64) {
    let request = pb::LeaseGrantRequest { id, ttl };
    fixture.lease().lease_grant(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_serves_linearizable_reads() {
    let cluster = Cluster::start().await;
    for (number, writer) in cluster.members.iter().enumerate() {
        let written = writer.put("a", &number.to_string()).await;
        assert_eq!(written.member_id, writer.member.id());
        for reader in &cluster.members {
            let read = reader.get("a").await;
            assert_eq!(read.kvs[0].value(), number.to_string());
            assert_eq!(read.header.unwrap().member_id, reader.member.id());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_forwards_lease_requests_to_the_leader() {
    let cluster = Cluster::start().await;
    let follower = &cluster.members[cluster.follower().await];
    grant(follower, 5, 60).await;
    assert!((1..=60).contains(&remaining(follower, 5).await));
    assert_eq!(renew(follower, 5).await, 60);
    assert_eq!(renew(follower, 6).await, 0);
    assert_eq!(remaining(follower, 6).await, -1);
    grant(follower, 7, 1).await;

    let attached = pb::PutRequest {
        lease: 7,
        ..put("a", "1")
    };
    follower.kv().put(attached).await.unwrap();
    with_timeout(async {
        while follower.get("a").await.count > 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_knows_of_a_revocation_that_a_follower_has_confirmed() {
    let cluster = Cluster::start().await;
    let leader = &cluster.members[cluster.leader().await];
    let follower = &cluster.members[cluster.follower().await];
    let client = async |first_id: i64| {
        for id in first_id..first_id + 20 {
            grant(follower, id, 60).await;
            let revoke = pb::LeaseRevokeRequest { id };
            follower.lease().lease_revoke(revoke).await.unwrap();
            let answers = tokio::join!(renew(leader, id), remaining(leader, id));
            assert_eq!(answers, (0, -1));
        }
    };
    tokio::join!(client(100), client(200), client(300), client(400));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_leader_passes_on_the_lease_deadlines() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    grant(&cluster.members[leader], 5, 600).await;

    let granted = Instant::now();
    with_timeout(async {
        while granted.elapsed() < Duration::from_millis(2500) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    cluster.members.remove(leader).stop().await;

    let next = cluster.leader().await;
    cluster.members[next].put("a", "1").await;

    // At most 600 s minus the elapsed time, plus an election timeout.
    let left = remaining(&cluster.members[next], 5).await;
    assert!((1..=598).contains(&left), "{left}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_checkpoints_survive_a_killed_leader() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    grant(&cluster.members[leader], 5, 20).await;
    with_timeout(async {
        while remaining(&cluster.members[leader], 5).await > 16 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    drop(cluster.members.remove(leader));

    // Checkpoints are written every second, and the new leader adds an election timeout. Without a
    // checkpoint, it would begin with the granted 20 s.
    let left = remaining(&cluster.members[0], 5).await;
    assert!((1..20).contains(&left), "{left}");
    assert_eq!(renew(&cluster.members[0], 5).await, 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leader_transfers_leadership() {
    let cluster = Cluster::start().await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let target = pb::MoveLeaderRequest {
        target_id: cluster.members[follower].member.id(),
    };
    let refused = cluster.members[follower]
        .maintenance()
        .move_leader(target)
        .await;
    assert_error(refused, Code::FailedPrecondition, "etcdserver: not leader");

    cluster.members[leader]
        .maintenance()
        .move_leader(target)
        .await
        .unwrap();

    // The response means that the old leader has heard from the new leader, which may not yet have
    // published its own role.
    assert!(!cluster.members[leader].member.is_leader());
    assert_eq!(cluster.leader().await, follower);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_require_a_leader_fail_without_one() {
    let mut cluster = Cluster::start().await;
    let survivor = cluster.members.remove(0);
    let require_leader = |mut request: Request<ReceiverStream<pb::WatchRequest>>| {
        request
            .metadata_mut()
            .insert("hasleader", "true".parse().unwrap());
        request
    };

    let (requests, received) = tokio::sync::mpsc::channel(1);
    let request = require_leader(Request::new(ReceiverStream::new(received)));
    let mut stream = survivor.watch().watch(request).await.unwrap().into_inner();
    drop(cluster);

    let ended = with_timeout(stream.message()).await;
    assert_error(ended, Code::Unavailable, "etcdserver: no leader");
    drop(requests);

    let mut unary = Request::new(get("a"));
    unary
        .metadata_mut()
        .insert("hasleader", "true".parse().unwrap());
    assert_error(
        survivor.kv().range(unary).await,
        Code::Unavailable,
        "etcdserver: no leader",
    );

    let serializable = pb::RangeRequest {
        serializable: true,
        ..get("a")
    };
    survivor.kv().range(serializable).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fourth_member_joins_a_running_cluster() {
    let mut cluster = Cluster::start().await;
    cluster.members[0].put("a", "1").await;
    let joined = cluster.join(false).await;
    let joined = &cluster.members[joined];
    with_timeout(joined.member.ready()).await;
    assert_eq!(joined.get("a").await.kvs[0].value(), "1");
    assert_eq!(joined.put("a", "2").await.revision, 3);

    let list = pb::MemberListRequest { linearizable: true };
    let list = joined
        .cluster()
        .member_list(list)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(list.members.len(), 4);
    assert!(
        list.members
            .iter()
            .all(|member| !member.client_urls.is_empty())
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn learner_serves_only_serializable_reads_until_promoted() {
    let mut cluster = Cluster::start().await;
    cluster.members[0].put("a", "1").await;
    let joined = cluster.join(true).await;
    let learner = &cluster.members[joined];
    with_timeout(learner.member.ready()).await;

    let text = "etcdserver: rpc not supported for learner";
    assert_error(
        learner.kv().range(get("a")).await,
        Code::FailedPrecondition,
        text,
    );
    assert_error(
        learner.kv().put(put("a", "2")).await,
        Code::FailedPrecondition,
        text,
    );

    let list = pb::MemberListRequest {
        linearizable: false,
    };
    assert_error(
        learner.cluster().member_list(list).await,
        Code::FailedPrecondition,
        text,
    );

    let status = learner
        .maintenance()
        .status(pb::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert!(status.is_learner);

    let serializable = pb::RangeRequest {
        serializable: true,
        ..get("a")
    };
    with_timeout(async {
        while learner
            .kv()
            .range(serializable.clone())
            .await
            .unwrap()
            .into_inner()
            .count
            == 0
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;

    let promote = pb::MemberPromoteRequest {
        id: learner.member.id(),
    };
    with_timeout(async {
        while cluster.members[1]
            .cluster()
            .member_promote(promote)
            .await
            .is_err()
        {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;

    with_timeout(async {
        while learner.kv().range(get("a")).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_traffic_is_counted() {
    let cluster = Cluster::start().await;
    let leader = &cluster.members[cluster.leader().await];
    let peer = cluster.members[cluster.follower().await].member.id();
    with_timeout(async {
        loop {
            leader.put("a", "1").await;
            let (_, text) = crate::http::get(leader, "/metrics").await;
            let value = |name: &str| -> f64 {
                let line = text.lines().find_map(|line| line.strip_prefix(name));
                line.map_or(0.0, |value| value.trim().parse().unwrap())
            };

            let counted = [
                format!("etcd_network_peer_sent_bytes_total{{To=\"{peer:x}\"}}"),
                format!("etcd_network_peer_received_bytes_total{{From=\"{peer:x}\"}}"),
                format!("etcd_network_peer_round_trip_time_seconds_count{{To=\"{peer:x}\"}}"),
                "etcd_disk_wal_fsync_duration_seconds_count".to_owned(),
                "etcd_disk_backend_commit_duration_seconds_count".to_owned(),
            ];
            if counted.iter().all(|name| value(name) > 0.0) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_connect_over_unix_sockets() {
    let sockets = tempfile::tempdir().unwrap();
    let initial = ["m0", "m1"].map(|name| {
        let path = sockets.path().join(name);
        (name.to_owned(), format!("unix://{}", path.display()))
    });

    let mut members = Vec::new();
    for (name, url) in &initial {
        let dir = tempfile::tempdir().unwrap();
        let mut config = config(&dir, name, 0, &initial);
        config.listen_peer = vec![url.parse().unwrap()];
        config.advertise_peer = vec![url.clone()];
        members.push(start(config, dir).await);
    }

    for fixture in &members {
        with_timeout(fixture.member.ready()).await;
    }
    members[0].put("a", "1").await;
    assert_eq!(members[1].get("a").await.kvs[0].value(), "1");
}

/// Without a quorum, a restarted member serves serializable reads, but is not ready.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_member_is_ready_when_there_is_a_quorum() {
    let Cluster { members, initial } = Cluster::start_with(Engine::default()).await;
    let stops = members.into_iter().map(MemberFixture::stop);
    let stops: Vec<_> = stops.map(tokio::spawn).collect();
    let mut restarted = Vec::new();
    for ((name, url), stop) in initial.iter().zip(stops) {
        let dir = stop.await.unwrap();
        let port = url.rsplit(':').next().unwrap().parse().unwrap();
        let mut config = config(&dir, name, port, &initial);
        config.engine = Engine::default();
        restarted.push((config, dir));
    }

    let (config, dir) = restarted.remove(0);
    let first = start(config, dir).await;
    let serializable = pb::RangeRequest {
        serializable: true,
        ..get("a")
    };
    with_timeout(first.kv().range(serializable)).await.unwrap();

    let early = tokio::time::timeout(Duration::from_secs(1), first.member.ready()).await;
    assert!(early.is_err(), "ready without a quorum");

    let (config, dir) = restarted.remove(0);
    let second = start(config, dir).await;
    with_timeout(first.member.ready()).await;
    with_timeout(second.member.ready()).await;
    first.put("a", "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_can_stop_at_once() {
    let cluster = Cluster::start().await;
    cluster.leader().await;
    let stops = cluster.members.into_iter().map(MemberFixture::stop);
    let stops: Vec<_> = stops.map(tokio::spawn).collect();
    for stop in stops {
        stop.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_compacts_for_the_whole_cluster_near_its_quota() {
    let mut cluster = Cluster::start_adjusted(|config| {
        // The others do not defragment, so they would run out of space if this member is slow.
        if config.name == "m0" {
            (config.engine, config.quota_bytes) = (Engine::Redb, reclaim::QUOTA_BYTES);
        }
    })
    .await;

    if cluster.leader().await == 0 {
        let target_id = cluster.members[1].member.id();
        let mut maintenance = cluster.members[0].maintenance();
        let moved = maintenance.move_leader(pb::MoveLeaderRequest { target_id });
        moved.await.unwrap();
    }

    cluster.members[0].member.compact_near_quota();
    reclaim::write_twice_the_quota(&cluster.members[1], &cluster.members[0]).await;

    let first = pb::RangeRequest {
        revision: 2,
        ..get("large")
    };
    let text = "etcdserver: mvcc: required revision has been compacted";
    let read = cluster.members[1].kv().range(first).await;
    assert_error(read, Code::OutOfRange, text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_members_defragment_by_themselves_after_a_compaction() {
    let mut cluster = Cluster::start_adjusted(|config| {
        (config.engine, config.quota_bytes) = (Engine::Redb, reclaim::QUOTA_BYTES);
    })
    .await;
    for fixture in &mut cluster.members {
        fixture.member.defragment_automatically();
    }
    let writer = &cluster.members[cluster.leader().await];
    let (value, mut revision) = ("v".repeat(100_000), 0);
    while let Ok(response) = writer.kv().put(put("large", &value)).await {
        revision = response.into_inner().header.unwrap().revision;
    }
    assert!(
        reclaim::is_readable_at(writer, 2).await,
        "no history is deleted"
    );

    let physical = false;
    writer
        .kv()
        .compact(pb::CompactionRequest { revision, physical })
        .await
        .unwrap();
    for fixture in cluster.members.iter().chain([writer]) {
        reclaim::wait_for_room(fixture).await;
    }
    writer.put("large", &value).await;
}
