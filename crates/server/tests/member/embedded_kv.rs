//! In-process access to a member.

use std::sync::Arc;

use catena_client::{Error, pb, request};
use catena_raft::{Config, Node, identity, transport::Transport};
use catena_runtime::{BoxFuture, Runtime, SystemTasks, Task, Tasks};
use catena_server::MemberCore;
use catena_store::backend::Engine;
use futures_util::FutureExt;
use parking_lot::Mutex;

use crate::fixture::{MemberFixture, config, prefix, with_timeout};

#[tokio::test]
async fn embedded_kv_accesses_the_same_store() {
    let fixture = MemberFixture::start().await;
    let kv = fixture.member.kv();
    let written = kv.put(request::put("a", "1")).await.unwrap();
    assert_eq!(written.header.unwrap().revision, 2);
    assert_eq!(fixture.get("a").await.kvs[0].value(), "1");

    let granted = kv
        .lease_grant(pb::LeaseGrantRequest { id: 0, ttl: 60 })
        .await
        .unwrap();
    assert_eq!(kv.lease_renew(granted.id).await.unwrap().ttl, 60);
    assert_eq!(kv.leases().await.unwrap().leases.len(), 1);
    kv.lease_revoke(granted.id).await.unwrap();
    assert_eq!(kv.lease_renew(granted.id).await.unwrap().ttl, 0);

    let refused = kv.put(request::put("", "1")).await.unwrap_err();
    assert!(refused.is(catena_api::errors::EMPTY_KEY), "{refused}");
}

#[tokio::test]
async fn embedded_watch_delivers_progress_and_errors() {
    let fixture = MemberFixture::start().await;
    let kv = fixture.member.kv();
    let watch = pb::WatchCreateRequest {
        key: "a".into(),
        ..Default::default()
    };
    let mut watcher = kv.watch(watch.clone()).await.unwrap();
    assert_eq!(watcher.created().revision, 1);
    kv.put(request::put("a", "1")).await.unwrap();

    let response = with_timeout(watcher.next()).await.unwrap();
    assert_eq!(response.events[0].kv().unwrap().value(), "1");
    watcher.request_progress();

    let response = with_timeout(watcher.next()).await.unwrap();
    assert!(response.is_progress());
    assert_eq!(response.header.revision, 2);
    kv.put(request::put("a", "2")).await.unwrap();

    let compact = pb::CompactionRequest {
        revision: 3,
        physical: false,
    };
    kv.compact(compact).await.unwrap();

    let late = pb::WatchCreateRequest {
        start_revision: 2,
        ..watch.clone()
    };
    let mut late = kv.watch(late).await.unwrap();
    assert_eq!(
        with_timeout(late.next()).await,
        Err(Error::Compacted { revision: 3 })
    );

    let refused = pb::WatchCreateRequest {
        range_end: "A".into(),
        ..watch
    };
    let refused = kv.watch(refused).await.unwrap_err();
    assert!(
        refused.is(catena_api::errors::WATCH_EMPTY_RANGE),
        "{refused}"
    );
}

/// Does not run range reads, but keeps them.
#[derive(Default)]
struct HeldReads {
    tasks: SystemTasks,
    held: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
}

impl Tasks for HeldReads {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        self.tasks.spawn(name, future)
    }

    fn spawn_thread(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        self.tasks.spawn_thread(name, future);
    }

    fn blocking(
        &self,
        name: &'static str,
        work: Box<dyn FnOnce() + Send>,
    ) -> BoxFuture<'static, ()> {
        if name != "read" {
            return self.tasks.blocking(name, work);
        }
        self.held.lock().push(work);
        Box::pin(std::future::pending())
    }
}

/// A read continues when its client has given up. Clients that give up and try again must not make
/// the member read more and more ranges at a time.
#[tokio::test]
async fn cancelled_range_reads_count_until_they_end() {
    const CANCELLED: usize = 50;

    let reads = Arc::new(HeldReads::default());
    let runtime = Runtime {
        tasks: reads.clone(),
        ..Runtime::system()
    };

    let dir = tempfile::tempdir().unwrap();
    let identity = identity::open(&runtime, dir.path(), 1, 1).unwrap();
    let mut raft = Config::new(dir.path(), identity);
    raft.engine = Engine::Memory;
    raft.initial = Some(vec![catena_store::Member {
        id: 1,
        peer_urls: vec!["http://127.0.0.1:9".to_owned()],
        ..Default::default()
    }]);

    let transport = Transport::new(runtime.clone(), &raft).unwrap();
    let node = Node::start(runtime.clone(), transport, raft).await.unwrap();
    let core = MemberCore::open(config(&dir), runtime, node.clone()).unwrap();
    let kv = core.kv();
    with_timeout(core.ready()).await;
    // Too many for a read on the caller's thread.
    for number in 0..20 {
        kv.put(request::put(format!("k{number}"), "v"))
            .await
            .unwrap();
    }

    let range = || pb::RangeRequest {
        serializable: true,
        ..prefix("k")
    };
    for _ in 0..CANCELLED {
        assert!(kv.range(range()).now_or_never().is_none());
    }

    let running = std::mem::take(&mut *reads.held.lock());
    assert!(
        running.len() < CANCELLED,
        "{} reads at a time",
        running.len()
    );

    running.into_iter().for_each(|read| read());
    assert!(kv.range(range()).now_or_never().is_none());
    assert_eq!(reads.held.lock().len(), 1);
    with_timeout(node.shutdown()).await;
}
