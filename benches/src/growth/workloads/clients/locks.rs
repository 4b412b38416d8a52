//! Clients that compete for one lock.

use anyhow::Result;
use catena_api::etcd::lockpb::{LockRequest, UnlockRequest};
use tokio::time::sleep;

use crate::growth::workloads::{
    client::{Client, LONG_TTL, RETRY_PAUSE},
    grpc::Request,
    plan::DURATION,
};

const ROUNDS: u32 = 10;

pub(crate) async fn run(client: Client) -> Result<()> {
    let lock = LockRequest {
        name: "/lock".into(),
        lease: client.grant(LONG_TTL).await?,
    };
    for round in 0..ROUNDS {
        client.state.reach(DURATION * round / ROUNDS).await;
        let key = retry(&client, &lock).await.key;
        retry(&client, &UnlockRequest { key }).await;
    }
    Ok(())
}

/// Counts each failure and tries again, because an abandoned key would block the other clients.
async fn retry<R: Request>(client: &Client, request: &R) -> R::Response {
    loop {
        if let Some(response) = client.check(client.write(request).await) {
            return response;
        }
        sleep(RETRY_PAUSE).await;
    }
}
