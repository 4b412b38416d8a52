//! Carries out the [`Stress`] of a workload.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use framework::{Cluster, Member, WatchStream, machine::SyscallInjection};
use futures_util::{StreamExt, future::join_all, stream};
use tokio::time::{sleep, timeout};

use super::{
    plan::{EVENT_TIME, Event, Stress},
    state::State,
};

const LARGE_PUTS: usize = 400;
const LARGE_WRITERS: usize = 100;
const LARGE_VALUE_BYTES: usize = 100_000;

const PAUSE: Duration = Duration::from_secs(2);
const TIMED_OUT_READS: usize = 400;

const LOGINS: usize = 150;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(100);

/// Carries out a stress that disturbs the other clients.
pub(super) async fn during_clients(stress: Stress, state: &State, cluster: &Cluster) -> Result<()> {
    state.reach(EVENT_TIME).await;
    match stress {
        Stress::SlowDisk { sync } => put_on_slow_disks(state, cluster, sync).await,
        Stress::Pause { member } => pause(&cluster.members[member]).await,
        Stress::Logins => Ok(()),
    }
}

/// Logins come last, because the other clients have no tokens.
pub(super) async fn after_clients(state: &State, cluster: &Cluster) -> Result<()> {
    if state.plan.event != Event::Stress(Stress::Logins) {
        return Ok(());
    }
    let root = || "root".to_owned();
    let mut auth = cluster.client(0)?.auth();
    auth.user_add(pb::AuthUserAddRequest {
        name: root(),
        password: root(),
        ..Default::default()
    })
    .await?;
    auth.user_grant_role(pb::AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    })
    .await?;
    auth.auth_enable(pb::AuthEnableRequest {}).await?;

    let login = async || {
        timeout(LOGIN_TIMEOUT, async {
            anyhow::Ok(cluster.client(0)?.login("root", "root").await?)
        })
        .await?
    };
    let results = join_all((0..LOGINS).map(|_| login())).await;
    for error in results.into_iter().filter_map(Result::err) {
        state.record_failure("login", error);
    }
    Ok(())
}

async fn put_on_slow_disks(state: &State, cluster: &Cluster, sync: Duration) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let delay = format!("delay_exit={}", sync.as_micros());
    let mut injections = Vec::new();
    for member in &cluster.members {
        let pid = member.pid().context("a member has ended")?;
        injections
            .push(SyscallInjection::attach(dir.path(), pid, "fsync,fdatasync", &delay).await?);
    }

    let client = &cluster.client(0)?;
    let value = &Bytes::from(vec![b'v'; LARGE_VALUE_BYTES]);
    let put = |number| async move {
        if let Err(error) = client.put(format!("/large/{number}"), value.clone()).await {
            state.record_failure("large put", error);
        }
    };
    stream::iter(0..LARGE_PUTS)
        .for_each_concurrent(LARGE_WRITERS, put)
        .await;

    for injection in injections {
        injection.detach().await?;
    }
    Ok(())
}

/// Fails if a watch ends because the reads on its connection have timed out.
async fn pause(member: &Member) -> Result<()> {
    const KEY: &str = "/paused";

    let client = member.client()?;
    let mut watch = WatchStream::open(&client);
    watch
        .create(pb::WatchCreateRequest {
            key: KEY.into(),
            ..Default::default()
        })
        .await?;

    member.pause()?;
    join_all((0..TIMED_OUT_READS).map(|_| timeout(PAUSE * 3 / 4, client.get(KEY)))).await;
    sleep(PAUSE / 4).await;
    member.resume()?;

    member.client()?.put(KEY, "resumed").await?;
    watch
        .events(1)
        .await
        .context("the watch has ended with the pause")?;
    Ok(())
}
