//! A new member receives the store while a client writes.

use std::time::{Duration, Instant};

use anyhow::Result;
use framework::wait_until;

use super::{LargeStore, Results, store::beside_puts};
use crate::system::System;

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(900);

/// Adds a learner, and measures the time until it has the revision that the leader had at its start.
pub(crate) async fn join(system: System, store: &mut LargeStore) -> Result<Results> {
    let leader = store.cluster.client(0)?;
    let peer_url = store.cluster.prepare_joining("new")?.peer_url();
    let add = [
        "member",
        "add",
        "new",
        "--learner",
        "--peer-urls",
        &peer_url,
    ];
    store.etcdctl(&add).await?;
    let revision = leader.revision().await?;

    let member = &mut store.cluster.members[1];
    member.set_program(system.program()?);
    let began = Instant::now();
    member.start()?;
    let learner = member.client()?;
    let caught_up = wait_until("the new member", CATCH_UP_TIMEOUT, async || {
        let header = learner.status().await.ok()?.header?;
        (header.revision >= revision).then(|| began.elapsed())
    });
    let (took, p99) = beside_puts(&leader, caught_up).await?;
    Ok(vec![
        ("adding a member, s", took.as_secs_f64()),
        ("p99 of puts while adding it, ms", p99),
        ("memory of the new member, MiB", store.memory_mib(1)?),
    ])
}
