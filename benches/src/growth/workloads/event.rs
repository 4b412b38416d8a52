//! Carries out the [`Event`] of a workload.

use std::time::Duration;

use anyhow::Result;
use futures_util::future::try_join_all;
use tokio::{
    sync::SetOnce,
    time::{Instant, sleep},
};

use super::{
    client::Client,
    data::{self, TXN_PUTS_MAX},
    members::Members,
    plan::{DURATION, EVENT_TIME, Event},
    state::{Outage, State},
    stress,
};

const RESTART_DELAY: Duration = Duration::from_secs(1);

const EXPIRING: &str = "/expiring/";
const EXPIRING_TTL: i64 = 3;
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns when the store has dealt with the event.
pub(super) async fn run(client: &Client, members: &mut Members) -> Result<()> {
    let state = &client.state;
    match state.plan.event {
        Event::Kill { member } => kill(state, members, member).await,
        Event::Restart { member } => {
            kill(state, members, member).await?;
            sleep(RESTART_DELAY).await;
            members.cluster.start_all().await?;
            Ok(state.outage.wait().await.ended.set(())?)
        }
        Event::Reconnect => {
            state.reach(EVENT_TIME).await;
            state.generation.send_modify(|generation| *generation += 1);
            Ok(())
        }
        Event::Compaction => {
            state.reach(EVENT_TIME).await;
            data::compact(client).await
        }
        Event::Expiry { leases } => expire(client, leases).await,
        Event::Stress(stress) => stress::during_clients(stress, state, &members.cluster).await,
    }
}

async fn kill(state: &State, members: &mut Members, member: usize) -> Result<()> {
    state.reach(EVENT_TIME).await;
    state.outage.set(Outage {
        member,
        start: Instant::now(),
        ended: SetOnce::new(),
    })?;
    members.kill(member)
}

/// The grants are part of the measurement. Otherwise the first leases could expire before it.
async fn expire(client: &Client, leases: usize) -> Result<()> {
    for _ in 0..leases / TXN_PUTS_MAX {
        let grants = (0..TXN_PUTS_MAX).map(|_| client.grant(EXPIRING_TTL));
        let ids = try_join_all(grants).await?;
        let puts = ids
            .into_iter()
            .map(|id| data::put_with_lease(format!("{EXPIRING}{id}"), id));
        client.commit(puts.collect()).await?;
    }

    client.state.reach(DURATION).await;
    while data::count(client, EXPIRING).await? > 0 {
        sleep(EXPIRY_CHECK_INTERVAL).await;
    }
    Ok(())
}
