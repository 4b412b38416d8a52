//! What clients see while members are down, stopping or starting.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{
        AuthEnableRequest, MemberAddRequest, MoveLeaderRequest, RangeRequest, WatchCreateRequest,
    },
};
use framework::{Cluster, WatchStream, http_get, message::get, wait_until};
use serde_json::Value;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;

use crate::fixture::{Case, Fixture, case};

/// Time limit for a member to notice that it has no leader, on a busy machine.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) const CASES: &[Case] = &[
    case!(minority_refuses_linearizable_requests)
        .members(3)
        .fresh(&[]),
    case!(full_member_without_clients_raises_its_alarm)
        .members(3)
        .fresh(&[]),
    case!(stopping_leader_transfers_leadership)
        .members(3)
        .fresh(&[]),
    case!(a_vote_refuses_no_call_that_requires_a_leader)
        .members(3)
        .fresh(&["--heartbeat-interval=1000", "--election-timeout=5000"])
        .catena_only(),
    case!(killed_member_serves_its_last_write).fresh(&[]),
    case!(killed_member_does_not_forget_that_authentication_is_on)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(lease_survives_a_leader_failure).members(3).fresh(&[]),
    case!(log_is_json_without_errors).members(3).fresh(&[]),
    case!(periodic_compaction_removes_old_revisions).fresh(&[
        "--auto-compaction-mode=periodic",
        "--auto-compaction-retention=1s",
    ]),
];

/// W10.
async fn a_vote_refuses_no_call_that_requires_a_leader(f: &Fixture<'_>) -> Result<()> {
    let leader = f.cluster.leader().await?;
    let successor = f.cluster.client((leader + 1) % 3)?;
    let target_id = successor
        .status()
        .await?
        .header
        .context("a header")?
        .member_id;

    let mut maintenance = f.cluster.client(leader)?.maintenance();
    let refusal = async {
        loop {
            let mut request = tonic::Request::new(serializable("k"));
            request
                .metadata_mut()
                .insert("hasleader", MetadataValue::from_static("true"));
            if let Err(status) = successor.kv().range(request).await {
                return status;
            }
        }
    };

    tokio::select! {
        status = refusal => Err(status.into()),
        moved = maintenance.move_leader(MoveLeaderRequest { target_id }) => Ok(moved.map(drop)?),
    }
}

fn serializable(key: &'static str) -> RangeRequest {
    RangeRequest {
        serializable: true,
        ..get(key)
    }
}

/// K6.
async fn killed_member_serves_its_last_write(f: &mut Fixture<'_>) -> Result<()> {
    let member = &mut f.cluster.members[0];
    for version in 1..=3 {
        member.client()?.put("k", "v").await?;
        member.kill()?;
        member.start()?;
        member.listening().await?;
        let read = member.client()?.range(serializable("k")).await?;
        let found = read.kvs.first().map(|kv| kv.view().version);
        ensure!(found == Some(version), "{found:?} after {version} puts");
    }
    Ok(())
}

/// U2.
async fn killed_member_does_not_forget_that_authentication_is_on(
    f: &mut Fixture<'_>,
) -> Result<()> {
    f.ok(&["user", "add", "root:password"])?;
    f.ok(&["user", "grant-role", "root", "root"])?;
    let leader = f.cluster.leader().await?;
    // Each commit then needs the log of both other members.
    f.cluster.members[(leader + 1) % 3].kill()?;
    let mut auth = f.cluster.client(leader)?.auth();
    auth.auth_enable(AuthEnableRequest {}).await?;
    for index in [leader, (leader + 2) % 3] {
        f.cluster.members[index].kill()?;
    }

    let member = &mut f.cluster.members[leader];
    member.start()?;
    member.listening().await?;
    let client = member.client()?;
    let read = timeout(Duration::from_secs(3), client.range(serializable("k"))).await;
    ensure!(!matches!(read, Ok(Ok(_))), "a read needs no user");

    f.cluster.members[(leader + 2) % 3].start()?;
    wait_until("the read is refused", FAILOVER_TIMEOUT, async || {
        let refusal = client.range(serializable("k")).await.err()?;
        (refusal.message() == errors::USER_EMPTY.text).then_some(())
    })
    .await
}

async fn minority_refuses_linearizable_requests(f: &mut Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    f.cluster.hashes().await?;

    let client = f.cluster.client(0)?;
    let mut watch = WatchStream::open_with(&client, &[("hasleader", "true")]);
    watch
        .create(WatchCreateRequest {
            key: "k".into(),
            ..Default::default()
        })
        .await?;

    for index in [1, 2] {
        f.cluster.members[index].kill()?;
    }

    ensure!(client.range(serializable("k")).await?.count == 1);

    let ended = watch
        .next_or_end()
        .await?
        .context("the watch ends with an error")?;
    let ended = ended.err().context("the watch ends with an error")?;
    ensure!(ended.message() == "etcdserver: no leader", "{ended:?}");

    let address = f.cluster.members[0].address();
    let unhealthy = wait_until("the health check fails", FAILOVER_TIMEOUT, async || {
        http_get(&address, "/health")
            .await
            .ok()
            .filter(|answer| answer.status == 503)
    });
    ensure!(unhealthy.await?.body.contains("RAFT NO LEADER"));
    ensure!(client.status().await?.errors == ["etcdserver: no leader"]);

    // No request hangs: a member answers after its own request timeout.
    let (read, write, lease) = tokio::join!(
        client.get("k"),
        client.put("k", "w"),
        client.time_to_live(1)
    );
    ensure!(read.is_err() && write.is_err(), "{read:?} {write:?}");

    let refused = lease.err().context("there is no leader to ask")?;
    ensure!(refused.message() == "etcdserver: no leader", "{refused}");

    let addition = MemberAddRequest {
        peer_urls: vec!["http://127.0.0.1:9".to_owned()],
        is_learner: false,
    };
    let refused = client.cluster().member_add(addition).await.err();
    let refused = refused.context("a member was added")?;
    ensure!(refused.message() == errors::UNHEALTHY.text, "{refused:?}");

    f.cluster.start_all().await?;
    client.put("k", "x").await?;
    Ok(())
}

/// Each member checks the size of its own database, whichever member the clients write to.
async fn full_member_without_clients_raises_its_alarm(f: &mut Fixture<'_>) -> Result<()> {
    let full = &mut f.cluster.members[1];
    full.stop()?;
    full.add_flag("--quota-backend-bytes=1000000");
    full.start()?;
    full.ready().await?;

    let id = f.cluster.client(1)?.status().await?.header;
    let id = id.context("a header")?.member_id;
    let client = f.cluster.client(0)?;
    wait_until("writes are refused", FAILOVER_TIMEOUT, async || {
        let written = client.put("k", vec![b'v'; 20_000]).await;
        (written.err()?.message() == errors::NO_SPACE.text).then_some(())
    })
    .await?;

    let alarms = f.ok(&["alarm", "list"])?;
    ensure!(
        alarms.contains(&id.to_string()) && alarms.lines().count() == 1,
        "{alarms}"
    );
    Ok(())
}

async fn stopping_leader_transfers_leadership(f: &mut Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    let leader = f.cluster.leader().await?;
    let (one, other) = (f.cluster.client(leader + 1)?, f.cluster.client(leader + 2)?);

    f.cluster.members[leader].terminate()?;
    wait_until("a write succeeds", FAILOVER_TIMEOUT, async || {
        let write = timeout(Duration::from_millis(250), one.put("k", "w"));
        write.await.ok()?.ok()
    })
    .await?;

    // The real etcd aborts reads that are pending while the leader changes.
    let found = wait_until("a read succeeds", FAILOVER_TIMEOUT, async || {
        timeout(Duration::from_secs(2), other.get("k"))
            .await
            .ok()?
            .ok()
    });
    ensure!(&found.await?.kvs[0].value()[..] == b"w");
    f.cluster.members[leader].stop()?;

    let log = f.cluster.members[leader].log();
    ensure!(
        log.contains("leadership transfer finished"),
        "the member stopped without transferring leadership"
    );
    Ok(())
}

async fn lease_survives_a_leader_failure(f: &mut Fixture<'_>) -> Result<()> {
    let leader = f.cluster.leader().await?;
    let client = f.cluster.client(leader + 1)?;
    let lease = client.grant(5, 0).await?.id;
    f.ok(&["put", "k", "v", &format!("--lease={lease:x}")])?;
    f.cluster.members[leader].kill()?;

    // The new leader renews the lease even if it was elected after the lease's deadline.
    let renewed = wait_until("the lease is renewed", FAILOVER_TIMEOUT, async || {
        timeout(Duration::from_secs(1), client.keep_alive(lease))
            .await
            .ok()?
            .ok()?
    });
    ensure!(renewed.await?.ttl == 5);
    ensure!(client.get("k").await?.count == 1);

    let expired = wait_until("the lease expires", FAILOVER_TIMEOUT, async || {
        client.get("k").await.ok().filter(|found| found.count == 0)
    });
    expired.await?;
    Ok(())
}

async fn log_is_json_without_errors(f: &mut Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    f.ok(&["compaction", "2"])?;

    let catena = f.cluster.setup.target.is_catena();
    for member in &mut f.cluster.members {
        member.stop()?;
        let log = member.log();

        // etcd logs two errors in normal operation: its listeners closing during shutdown, and a
        // storage version that it cannot raise before its first entry is applied.
        let stopping = |line: &&str| !catena && line.contains("received signal");
        let early = |line: &&str| !catena && line.contains("missing term information");
        for line in log
            .lines()
            .take_while(|line| !stopping(line))
            .filter(|line| !early(line))
        {
            check_line(line).with_context(|| line.to_owned())?;
        }

        for message in [
            "ready to serve client requests",
            "received signal; shutting down",
        ] {
            ensure!(
                log.contains(&format!("\"msg\":\"{message}\"")),
                "no line {message:?}"
            );
        }
    }
    Ok(())
}

fn check_line(line: &str) -> Result<()> {
    let value: Value = serde_json::from_str(line)?;
    let field = |name: &str| value[name].as_str().with_context(|| format!("no {name}"));
    let (level, ts) = (field("level")?, field("ts")?);
    ensure!(
        ["debug", "info", "warn"].contains(&level),
        "an error in normal operation"
    );

    let (_, fraction) = ts
        .split_once('.')
        .context("no fraction of a second in the time")?;
    ensure!(
        ts.contains('T') && fraction.bytes().take_while(u8::is_ascii_digit).count() == 6,
        "{ts}"
    );
    ensure!(field("caller")?.contains(':') && !field("msg")?.is_empty());
    Ok(())
}

async fn periodic_compaction_removes_old_revisions(f: &Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "1"])?;
    let revision = f.revision().await?.to_string();
    f.ok(&["put", "k", "2"])?;

    wait_until(
        "the old revision is compacted",
        FAILOVER_TIMEOUT,
        async || {
            let failed = f.fails(&["get", "k", "--rev", &revision]).ok()?;
            failed
                .contains("required revision has been compacted")
                .then_some(())
        },
    )
    .await?;
    ensure!(f.ok(&["get", "k", "--print-value-only"])? == "2\n");
    Ok(())
}

/// The client URLs of all members.
pub(crate) fn endpoints(cluster: &Cluster) -> Vec<String> {
    cluster
        .members
        .iter()
        .map(framework::Member::endpoint)
        .collect()
}
