//! Peers and messages that are refused, and the texts for them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use catena_api::peer::{
    DiscoverRequest, Frame, HelloRequest, door_client::DoorClient, peer_client::PeerClient,
};
use catena_raft::{Config, LEVEL, StopCause, identity, transport::Transport};
use catena_runtime::{BoxFuture, NetError, Network, Runtime, SystemTasks, Task, Tasks};
use catena_util::task::spawn;
use framework::until;
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
};
use tonic::{Code, Request, Status, transport::Channel};

use crate::cluster::{TestCluster, TestMember, listen, put_with_retry};

/// Longest wait for a member to stop by itself. On an idle machine it takes a second.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A valid handshake from the second of three members.
fn valid_handshake(cluster: &TestCluster) -> HelloRequest {
    HelloRequest {
        protocol_version: 1,
        cluster_id: cluster.cluster_id,
        from: cluster.running[1].identity.member_id,
        to: cluster.running[0].identity.member_id,
        incarnation: cluster.running[1].identity.incarnation,
    }
}

async fn channel(cluster: &TestCluster) -> Channel {
    let url = cluster.running[0].url.clone();
    Channel::from_shared(url).unwrap().connect().await.unwrap()
}

async fn handshake(cluster: &TestCluster, hello: HelloRequest) -> Result<String, Status> {
    let mut door = DoorClient::new(channel(cluster).await);
    Ok(door.hello(hello).await?.into_inner().session)
}

async fn refusal(cluster: &TestCluster, hello: HelloRequest) -> String {
    let status = handshake(cluster, hello).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition);
    status.message().to_owned()
}

#[tokio::test]
async fn handshake_is_checked() {
    let cluster = TestCluster::new(3).await;
    let good = valid_handshake(&cluster);
    assert!(handshake(&cluster, good).await.is_ok());

    let wrong = HelloRequest {
        protocol_version: 99,
        ..good
    };
    assert!(
        refusal(&cluster, wrong)
            .await
            .contains("protocol version mismatch")
    );
    let wrong = HelloRequest {
        cluster_id: 1,
        ..good
    };
    assert!(
        refusal(&cluster, wrong)
            .await
            .contains("cluster ID mismatch")
    );
    let wrong = HelloRequest { to: 1, ..good };
    assert!(
        refusal(&cluster, wrong)
            .await
            .contains("member ID mismatch")
    );
    let wrong = HelloRequest {
        from: good.to,
        ..good
    };
    assert!(
        refusal(&cluster, wrong)
            .await
            .contains("member ID mismatch")
    );
    let wrong = HelloRequest {
        incarnation: good.incarnation ^ 1,
        ..good
    };
    let text = refusal(&cluster, wrong).await;
    assert!(
        text.contains(&format!("etcdctl member remove {:x}", good.from)),
        "{text}"
    );
    cluster.stop().await;
}

#[tokio::test]
async fn older_version_is_refused_once_the_cluster_has_a_level() {
    let cluster = TestCluster::new(2).await;
    // These requests are those of e09f6dc, which announces no level.
    let old = valid_handshake(&cluster);
    assert!(handshake(&cluster, old).await.is_ok());

    let node = &cluster.running[0].node;
    let began = Instant::now();
    while let Err(error) = node.require_level(LEVEL).await {
        assert!(began.elapsed() < WAIT_MAX, "{error}");
    }

    let text = refusal(&cluster, old).await;
    assert!(
        text.contains("the cluster was upgraded to level 1"),
        "{text}"
    );

    let mut door = DoorClient::new(channel(&cluster).await);
    let joining = door.discover(DiscoverRequest {}).await.unwrap_err();
    assert_eq!(joining.message(), text);
    cluster.stop().await;
}

#[tokio::test]
async fn frames_without_a_session_are_refused() {
    let cluster = TestCluster::new(1).await;
    let mut peer = PeerClient::new(channel(&cluster).await);
    let frame = Frame {
        method: 1,
        body: Bytes::from_static(b"x"),
    };
    let status = peer.call(frame.clone()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unauthenticated);
    let mut request = Request::new(frame);
    let unknown = "0123".parse().unwrap();
    request.metadata_mut().insert("catena-session", unknown);
    let status = peer.call(request).await.unwrap_err();
    assert_eq!(status.code(), Code::Unauthenticated);
    cluster.stop().await;
}

#[tokio::test]
async fn hostile_frames_are_answered_and_harm_nothing() {
    let cluster = TestCluster::new(3).await;
    let session = handshake(&cluster, valid_handshake(&cluster))
        .await
        .unwrap();

    let mut peer = PeerClient::new(channel(&cluster).await);
    let bodies = [
        Bytes::new(),
        Bytes::from_static(b"\x01"),
        Bytes::from(vec![0xff; 64]),
        Bytes::from(vec![0x01; 4096]),
    ];

    for method in 0..=20 {
        for body in &bodies {
            let mut request = Request::new(Frame {
                method,
                body: body.clone(),
            });
            let session = session.parse().unwrap();
            request.metadata_mut().insert("catena-session", session);
            // The answer may be an error or a refusal, but there must be one.
            let _answer = peer.call(request).await;
        }
    }

    put_with_retry(&cluster.running[0].node, "still there").await;
    cluster.stop().await;
}

/// A request for a vote in `term`. With `transfer`, the members do not wait until the lease of the
/// current leader ends.
fn vote_request(term: u64, candidate: u64, transfer: bool) -> Bytes {
    #[derive(serde::Serialize)]
    struct Vote {
        term: u64,
        candidate: u64,
        committed: bool,
    }
    let vote = Vote {
        term,
        candidate,
        committed: false,
    };
    // The position is after all entries, so that the log of the voter is no reason to refuse.
    catena_store::codec::encode(&(vote, Some((term, u64::MAX)), transfer))
}

#[tokio::test]
async fn calls_in_the_name_of_another_member_are_refused() {
    let cluster = TestCluster::new(3).await;
    let service = cluster.running[0].node.service();
    // A vote request in the name of the second member, sent by the third.
    let body = vote_request(1000, cluster.running[1].identity.member_id, false);
    let from = cluster.running[2].identity.member_id;
    let answer = service.call(from, 1, body).await;
    let Err(NetError::Refused(text)) = answer else {
        panic!("answered: {answer:?}");
    };
    assert!(text.contains("another sender"), "{text}");
    cluster.stop().await;
}

/// If the member accepted such a vote, its next election would overflow the term.
#[tokio::test]
async fn vote_in_the_last_term_is_refused() {
    let cluster = TestCluster::new(3).await;
    let service = cluster.running[0].node.service();
    let from = cluster.running[1].identity.member_id;
    let answer = service.call(from, 1, vote_request(u64::MAX, from, true));
    let Err(NetError::Refused(text)) = answer.await else {
        panic!("the vote was not refused");
    };
    assert!(text.contains("has a term"), "{text}");
    put_with_retry(&cluster.running[0].node, "goes on").await;
    cluster.stop().await;
}

#[tokio::test]
async fn wiped_member_is_told_to_be_removed_and_stops() {
    let mut cluster = TestCluster::new(3).await;
    let wiped = cluster.running.remove(2);
    until("the member to know the cluster", || {
        wiped.node.reader().members().present.len() == 3 && wiped.node.status().leader.is_some()
    })
    .await;
    put_with_retry(&wiped.node, "last").await;
    wiped.stop().await;

    let dir = tempfile::tempdir().unwrap();
    let (listener, _) = listen().await;
    let initial = Some(cluster.members.clone());
    let member = cluster.members[2].clone();
    let wiped = TestMember::start(dir.path(), listener, cluster.cluster_id, &member, initial).await;
    let stopped = tokio::time::timeout(WAIT_MAX, wiped.node.stopped()).await;
    let Ok(StopCause::Refused(text)) = stopped else {
        panic!("the wiped member continues, or has stopped for another reason: {stopped:?}");
    };
    assert!(text.contains("etcdctl member remove"), "{text}");

    wiped.stop().await;
    put_with_retry(&cluster.running[0].node, "goes on").await;
    cluster.stop().await;
}

#[tokio::test]
async fn removed_member_is_refused_when_it_comes_back() {
    let mut cluster = TestCluster::new(3).await;
    let removed = cluster.running.remove(2);
    let id = removed.identity.member_id;

    // With an empty log, it would call nobody after its return, and so never learn of its removal.
    put_with_retry(&removed.node, "second").await;
    removed.stop().await;
    loop {
        if cluster.running[0].node.remove_member(id).await.is_ok() {
            break;
        }
    }

    let hello = HelloRequest {
        from: id,
        ..valid_handshake(&cluster)
    };
    assert!(
        refusal(&cluster, hello)
            .await
            .contains("was removed from the cluster")
    );

    let (listener, _) = listen().await;
    let member = cluster.members[2].clone();
    let dir = cluster.dirs[2].path();
    let back = TestMember::start(dir, listener, cluster.cluster_id, &member, None).await;
    assert_eq!(back.node.stopped().await, StopCause::Removed);
    back.stop().await;
    cluster.stop().await;
}

#[tokio::test]
async fn unknown_peer_is_unreachable() {
    let cluster = TestCluster::new(1).await;
    let call = cluster.running[0]
        .transport
        .call(42, 1, Bytes::new(), Duration::from_secs(1));
    let Err(NetError::Unreachable(text)) = call.await else {
        panic!("reached an unknown member");
    };
    assert!(text.contains("no peer URL of 2a is known"), "{text}");
    cluster.stop().await;
}

#[tokio::test]
async fn call_to_a_restarted_peer_opens_a_new_session() {
    let mut cluster = TestCluster::new(3).await;
    let stopping = cluster.running.remove(2);
    let (from, to) = (&cluster.running[0].transport, stopping.identity.member_id);
    // The call is processed and refused.
    let unknown = || from.call(to, 99, Bytes::new(), WAIT_MAX);
    assert!(matches!(unknown().await, Err(NetError::Refused(_))));

    let address = stopping.url.trim_start_matches("http://").to_owned();
    stopping.stop().await;
    let listener = wait_for_port(&address).await;
    let member = cluster.members[2].clone();
    let dir = cluster.dirs[2].path();
    let back = TestMember::start(dir, listener, cluster.cluster_id, &member, None).await;

    // The leader has failed to connect while the member was down, and pauses.
    while let Err(NetError::Unreachable(text)) = unknown().await {
        assert!(text.contains("Connection refused"), "{text}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    back.stop().await;
    cluster.stop().await;
}

/// When a member moves to TLS, its old URL still accepts connections, and then closes them.
#[tokio::test]
async fn peer_is_found_at_its_new_url_although_the_old_one_accepts_connections() {
    let cluster = TestCluster::new(1).await;
    let peer = &cluster.running[0];
    let (runtime, dir) = (Runtime::system(), tempfile::tempdir().unwrap());
    let own = identity::open(&runtime, dir.path(), cluster.cluster_id, 1).unwrap();
    let config = Config::new(dir.path(), own);
    let transport = Transport::new(runtime, &config).unwrap();
    let to = peer.identity.member_id;
    let is_answered = async || {
        let answer = transport.call(to, 99, Bytes::new(), WAIT_MAX).await;
        matches!(answer, Err(NetError::Refused(_)))
    };

    let (old_port, old_url) = listen().await;
    config.addresses.replace([(to, vec![old_url])]);
    let relay = async {
        loop {
            let (mut caller, _) = old_port.accept().await.unwrap();
            let address = peer.url.trim_start_matches("http://");
            let mut member = TcpStream::connect(address).await.unwrap();
            let _ended = tokio::io::copy_bidirectional(&mut caller, &mut member).await;
        }
    };
    tokio::select! {
        () = async { while !is_answered().await { tokio::task::yield_now().await } } => {}
        () = relay => {}
    }

    config.addresses.replace([(to, vec![peer.url.clone()])]);
    let mut closed = 0;
    let close_connections = async {
        loop {
            let (mut caller, _) = old_port.accept().await.unwrap();
            let _read = caller.read(&mut [0; 1024]).await;
            closed += 1;
            assert!(closed < 20, "the old URL is still in use");
        }
    };
    tokio::select! {
        () = async { while !is_answered().await { tokio::task::yield_now().await } } => {}
        () = close_connections => {}
    }
    cluster.stop().await;
}

/// Runs tasks on another runtime, as members do. The first `spawn` of an attempt to connect returns
/// only after the next attempt has started, or one second later.
struct SlowSpawn {
    tasks: SystemTasks,
    attempts: AtomicUsize,
}

impl Tasks for SlowSpawn {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        let task = self.tasks.spawn(name, future);
        if name == "connect" && self.attempts.fetch_add(1, Ordering::SeqCst) == 0 {
            let until = Instant::now() + Duration::from_secs(1);
            while self.attempts.load(Ordering::SeqCst) < 2 && Instant::now() < until {
                std::thread::sleep(Duration::from_millis(1));
            }
            // Lets the other caller store its task handle first.
            std::thread::sleep(Duration::from_millis(50));
        }
        task
    }

    fn spawn_thread(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        self.tasks.spawn_thread(name, future);
    }

    fn blocking(
        &self,
        name: &'static str,
        work: Box<dyn FnOnce() + Send>,
    ) -> BoxFuture<'static, ()> {
        self.tasks.blocking(name, work)
    }
}

/// With two callers, of which one is slow, the second attempt to connect must not be aborted when
/// the first caller continues.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn attempt_to_connect_is_not_lost_between_callers() {
    // Only root can listen on this port.
    let closed_url = "http://127.0.0.1:1".to_owned();
    let (_never_accepts, silent) = listen().await;
    let dir = tempfile::tempdir().unwrap();
    let elsewhere = tokio::runtime::Runtime::new().unwrap();
    let runtime = Runtime {
        tasks: Arc::new(SlowSpawn {
            tasks: SystemTasks::on(elsewhere.handle().clone()),
            attempts: AtomicUsize::new(0),
        }),
        ..Runtime::system()
    };
    let config = Config::new(
        dir.path(),
        identity::open(&runtime, dir.path(), 1, 1).unwrap(),
    );
    let addresses = config.addresses.clone();
    addresses.replace([(2, vec![closed_url.clone()])]);
    let transport = Transport::new(runtime, &config).unwrap();

    let first = spawn({
        let transport = transport.clone();
        async move { transport.call(2, 1, Bytes::new(), WAIT_MAX).await }
    });
    tokio::time::sleep(Duration::from_millis(100)).await;
    addresses.replace([(2, vec![silent])]);
    while !first.is_finished() {
        let _fails = transport
            .call(2, 1, Bytes::new(), Duration::from_millis(20))
            .await;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    addresses.replace([(2, vec![closed_url])]);
    let until = Instant::now() + WAIT_MAX;
    loop {
        let answer = transport.call(2, 1, Bytes::new(), WAIT_MAX).await;
        let Err(NetError::Unreachable(text)) = answer else {
            panic!("{answer:?} from a member that is not running");
        };
        assert!(
            !text.contains("still connecting"),
            "no attempt to connect is running"
        );
        if text.contains("Connection refused") {
            break;
        }
        assert!(Instant::now() < until, "{text}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    elsewhere.shutdown_background();
}

async fn wait_for_port(address: &str) -> TcpListener {
    loop {
        if let Ok(listener) = TcpListener::bind(address).await {
            return listener;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
