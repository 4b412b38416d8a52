//! Catena's own Rust client: failover, watches, and locks and elections that are compatible with
//! etcd's services.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use catena_api::etcd::{electionpb, lockpb};
use catena_client::{
    Election, Error, Kv, LeaseState, Mutex, Options, Remote, Session, SessionOptions, Watcher, pb,
    request::{self, Operation},
};
use framework::{Cluster, Setup, Target, case};
use futures_util::future::LocalBoxFuture;
use tokio::time::timeout;

/// Time limit for any step. It leaves room for an election on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

type Case = framework::Case<fn(Target) -> LocalBoxFuture<'static, Result<()>>>;

pub(crate) const CASES: &[Case] = &[
    case!(session_and_watch_survive_a_restart),
    case!(watch_survives_failure_of_each_member),
    case!(client_leaves_a_hanging_member),
    case!(watch_of_a_compacted_revision_ends),
    case!(fragmented_events_are_reassembled),
    case!(mutex_excludes_the_lock_service),
    case!(election_interoperates_with_the_election_service),
];

async fn start(target: Target, members: usize) -> Result<(Cluster, Arc<dyn Kv>)> {
    start_with(target, members, Options::default()).await
}

async fn start_with(
    target: Target,
    members: usize,
    options: Options,
) -> Result<(Cluster, Arc<dyn Kv>)> {
    let cluster = Cluster::start(Setup::new(target, members)).await?;
    let endpoints: Vec<_> = cluster
        .members
        .iter()
        .map(|member| member.endpoint())
        .collect();
    let remote = Remote::connect(&endpoints, options)?;
    Ok((cluster, Arc::new(remote)))
}

async fn session(kv: &Arc<dyn Kv>, ttl_secs: i64) -> Result<Arc<Session>> {
    let options = SessionOptions { ttl_secs, lease: 0 };
    Ok(Arc::new(Session::open(kv.clone(), options).await?))
}

/// The values of the next `count` events.
async fn values(watcher: &mut Watcher, count: usize) -> Result<Vec<String>> {
    let mut values = Vec::new();
    while values.len() < count {
        let response = timeout(STEP_TIMEOUT, watcher.next()).await??;
        for event in response.events {
            let value = event.kv().context("events carry a pair")?.value();
            values.push(String::from_utf8(value.to_vec())?);
        }
    }
    Ok(values)
}

/// Writes `n` to a key of its own, exactly once. A write that was applied twice would produce an
/// additional event.
async fn put_once(kv: &dyn Kv, n: usize) -> Result<()> {
    let write = pb::TxnRequest {
        compare: vec![request::absent(format!("n/{n}"))],
        success: vec![request::put(format!("n/{n}"), n.to_string()).op()],
        failure: Vec::new(),
    };

    let done = async {
        loop {
            match kv.txn(write.clone()).await {
                Ok(_) => return Ok(()),
                // The comparison makes the transaction idempotent, so it can be retried.
                Err(error) if error.is_transient() => {}
                Err(error) => bail!(error),
            }
        }
    };
    timeout(STEP_TIMEOUT, done).await?
}

async fn session_and_watch_survive_a_restart(target: Target) -> Result<()> {
    let (mut cluster, kv) = start(target, 1).await?;
    let session = session(&kv, 3).await?;
    let mut watcher = kv.watch(request::watch_prefix("n/")).await?;
    put_once(kv.as_ref(), 0).await?;
    ensure!(values(&mut watcher, 1).await? == ["0"]);

    cluster.members[0].kill()?;
    cluster.members[0].start()?;
    put_once(kv.as_ref(), 1).await?;
    ensure!(values(&mut watcher, 1).await? == ["1"]);

    // Renewals continue: each one extends the lease and changes the state.
    let mut state = session.state();
    for _ in 0..3 {
        state.mark_unchanged();
        timeout(STEP_TIMEOUT, state.changed()).await??;
        ensure!(matches!(*state.borrow(), LeaseState::Alive { .. }));
    }
    session.close().await?;

    let gone = pb::LeaseTimeToLiveRequest {
        id: session.lease(),
        keys: false,
    };
    ensure!(kv.lease_time_to_live(gone).await?.ttl == -1);
    Ok(())
}

async fn watch_survives_failure_of_each_member(target: Target) -> Result<()> {
    let (mut cluster, kv) = start(target, 3).await?;
    let mut watcher = kv.watch(request::watch_prefix("n/")).await?;
    let mut written = 0;
    for (index, member) in cluster.members.iter_mut().enumerate() {
        // Alternates between a kill and an orderly stop.
        match index % 2 {
            0 => member.kill()?,
            _ => member.stop()?,
        }
        for _ in 0..5 {
            put_once(kv.as_ref(), written).await?;
            written += 1;
        }
        member.start()?;
        member.ready().await?;
    }

    let expected: Vec<_> = (0..written).map(|n| n.to_string()).collect();
    let seen = values(&mut watcher, written).await?;
    ensure!(seen == expected, "{seen:?}");

    let count = kv.range(request::get_prefix("n/")).await?.count;
    ensure!(usize::try_from(count)? == written);
    Ok(())
}

async fn client_leaves_a_hanging_member(target: Target) -> Result<()> {
    let options = Options {
        request_timeout: Duration::from_secs(1),
        ping_interval: Duration::from_secs(5),
        ping_timeout: Duration::from_millis(500),
        ..Options::default()
    };
    let (cluster, kv) = start_with(target, 3, options).await?;

    // The TTL leaves room for the election after a leader hangs.
    let session = session(&kv, 10).await?;
    let mut watcher = kv.watch(request::watch_prefix("n/")).await?;
    // The watch is connected to one of the three members. Other calls may use another one.
    for (index, member) in cluster.members.iter().enumerate() {
        member.pause()?;
        put_once(kv.as_ref(), index).await?;
        ensure!(values(&mut watcher, 1).await? == [index.to_string()]);
        member.resume()?;
    }

    ensure!(matches!(
        *session.state().borrow(),
        LeaseState::Alive { .. }
    ));
    Ok(())
}

async fn watch_of_a_compacted_revision_ends(target: Target) -> Result<()> {
    let (_cluster, kv) = start(target, 1).await?;
    let mut revision = 0;
    for n in 0..5 {
        let put = kv.put(request::put("k", n.to_string())).await?;
        revision = put.header.context("the response has no header")?.revision;
    }

    let compaction = pb::CompactionRequest {
        revision,
        physical: false,
    };
    kv.compact(compaction).await?;

    let watch = pb::WatchCreateRequest {
        start_revision: revision - 2,
        ..request::watch("k")
    };
    let end = timeout(STEP_TIMEOUT, kv.watch(watch).await?.next()).await?;
    ensure!(end == Err(Error::Compacted { revision }), "{end:?}");

    let read = pb::RangeRequest {
        revision: revision - 2,
        ..request::get("k")
    };
    ensure!(
        kv.range(read)
            .await
            .is_err_and(|error| error.is_compacted())
    );
    Ok(())
}

async fn fragmented_events_are_reassembled(target: Target) -> Result<()> {
    const KEYS: usize = 120;
    // An event contains the previous value as well, so one revision has more than 2 MB of events.
    const VALUE_BYTES: usize = 11 << 10;

    let (_cluster, kv) = start(target, 1).await?;
    let watch = pb::WatchCreateRequest {
        prev_kv: true,
        fragment: true,
        ..request::watch_prefix("f/")
    };

    let mut watcher = kv.watch(watch).await?;
    for byte in *b"ab" {
        let put = |n| request::put(format!("f/{n:03}"), vec![byte; VALUE_BYTES]).op();
        kv.txn(pb::TxnRequest {
            success: (0..KEYS).map(put).collect(),
            ..pb::TxnRequest::default()
        })
        .await?;
        let response = timeout(STEP_TIMEOUT, watcher.next()).await??;
        ensure!(response.events.len() == KEYS, "{}", response.events.len());
    }
    Ok(())
}

async fn mutex_excludes_the_lock_service(target: Target) -> Result<()> {
    let (cluster, kv) = start(target, 1).await?;
    let service = cluster.client(0)?.lock();
    let held = Mutex::new(session(&kv, 30).await?, "m").lock().await?;
    let taking = tokio::spawn({
        let mut service = service.clone();
        let name = "m".into();
        async move { service.lock(lockpb::LockRequest { name, lease: 0 }).await }
    });

    // The service's key follows this client's.
    let both = |keys: &pb::RangeResponse| keys.count == 2;
    framework::wait_until(
        "the service is waiting for the lock",
        STEP_TIMEOUT,
        async || kv.range(request::get_prefix("m/")).await.ok().filter(both),
    )
    .await?;
    ensure!(!taking.is_finished());

    let other = Mutex::new(session(&kv, 30).await?, "m");
    ensure!(other.try_lock().await?.is_none());
    held.unlock().await?;

    let key = timeout(STEP_TIMEOUT, taking).await???.into_inner().key;
    let third = tokio::spawn(async move { other.lock().await });
    framework::wait_until(
        "the client is waiting for the lock",
        STEP_TIMEOUT,
        async || kv.range(request::get_prefix("m/")).await.ok().filter(both),
    )
    .await?;
    ensure!(!third.is_finished());

    service
        .clone()
        .unlock(lockpb::UnlockRequest { key })
        .await?;
    timeout(STEP_TIMEOUT, third).await???.unlock().await?;
    Ok(())
}

async fn election_interoperates_with_the_election_service(target: Target) -> Result<()> {
    let (cluster, kv) = start(target, 1).await?;
    let mut service = cluster.client(0)?.election();
    let mut observer = catena_client::election::observe(kv.clone(), b"e");
    let session = session(&kv, 30).await?;
    let leadership = Election::new(session, "e").campaign("a").await?;
    let name = electionpb::LeaderRequest { name: "e".into() };
    let leader = service.leader(name).await?.into_inner();
    let leader = leader.kv.context("a leader")?.view();
    ensure!(leader.value == "a" && leader.key == leadership.key());

    let campaign = tokio::spawn({
        let mut service = service.clone();
        let request = electionpb::CampaignRequest {
            name: "e".into(),
            lease: 0,
            value: "b".into(),
        };
        async move { service.campaign(request).await }
    });
    let observed = timeout(STEP_TIMEOUT, observer.next()).await??;
    ensure!(observed.kv.context("a leader")?.value() == "a");

    leadership.proclaim("a2").await?;
    let observed = timeout(STEP_TIMEOUT, observer.next()).await??;
    ensure!(observed.kv.context("a leader")?.value() == "a2");
    leadership.resign().await?;

    let won = timeout(STEP_TIMEOUT, campaign).await???.into_inner();
    let leader = won.leader.context("no leader key in the response")?;
    let observed = timeout(STEP_TIMEOUT, observer.next()).await??;
    ensure!(observed.kv.context("a leader")?.key() == leader.key);
    catena_client::election::proclaim(kv.as_ref(), &leader, "b2".into()).await?;
    catena_client::election::resign(kv.as_ref(), &leader).await?;

    let none = catena_client::election::leader(kv.as_ref(), b"e").await;
    ensure!(none.is_err_and(|error| error.is(catena_api::errors::ELECTION_NO_LEADER)));
    Ok(())
}
