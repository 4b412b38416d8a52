//! The bystander measures how long the other clients delay renewals and small reads.

use std::{cell::RefCell, sync::Arc, time::Instant};

use anyhow::{Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use framework::message;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::{
    growth::workloads::{
        client::{Client, LONG_TTL},
        data::{self, SETTING_COUNT, SETTINGS},
        plan::MEMBERS,
        state::State,
    },
    histogram::Histogram,
};

const REQUESTS_PER_SEC: usize = 120;

/// Runs on its own thread, so that the latencies do not include the work of other clients.
pub(crate) fn spawn(state: Arc<State>) -> JoinHandle<Result<Histogram>> {
    spawn_blocking(move || run(&state))
}

#[tokio::main(flavor = "current_thread")]
async fn run(state: &Arc<State>) -> Result<Histogram> {
    let clients: [_; MEMBERS] = std::array::from_fn(|member| {
        let mut client = Client::new(state, "bystander", member);
        client.preferred_member = member;
        client
    });
    let lease = clients[0].grant(LONG_TTL).await?;

    let latencies = RefCell::new(Histogram::default());
    let measure = async |index: usize| {
        let client = &clients[index % MEMBERS];
        let sent = Instant::now();
        let result = match index % 4 {
            0 => read(client, message::get(data::setting_key(0)), 1).await,
            2 => read(client, data::prefix(SETTINGS), SETTING_COUNT).await,
            _ => renew(client, lease).await,
        };
        latencies.borrow_mut().record(sent.elapsed());
        client.check(result);
    };
    state.at_rate(REQUESTS_PER_SEC, &measure).await;
    Ok(latencies.take())
}

async fn read(client: &Client, request: pb::RangeRequest, expected: usize) -> Result<()> {
    let keys = client.read(&request).await?.items;
    ensure!(keys == expected, "read {keys} of {expected} keys");
    Ok(())
}

async fn renew(client: &Client, id: i64) -> Result<()> {
    let response = client.read(&pb::LeaseKeepAliveRequest { id }).await?;
    ensure!(response.message.ttl > 0, "the lease has ended");
    Ok(())
}
