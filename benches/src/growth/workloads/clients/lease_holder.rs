//! [`LeaseHolder`]: a registration that is renewed at a third of its TTL.

use std::time::Duration;

use anyhow::{Result, bail};
use catena_api::etcd::etcdserverpb as pb;
use tokio::time::sleep;

use crate::growth::workloads::{client::Client, data, grpc::Stream};

const TTL: Duration = Duration::from_secs(5);

pub(crate) struct LeaseHolder {
    client: Client,
    lease: i64,
}

impl LeaseHolder {
    pub(crate) async fn register(client: Client) -> Result<Self> {
        let lease = client.grant(TTL.as_secs().try_into()?).await?;
        let put = data::put_with_lease(format!("/holders/{}", client.index), lease);
        client.commit(vec![put]).await?;
        Ok(Self { client, lease })
    }

    /// Renews the lease until the other clients have finished, and then once more.
    pub(crate) async fn run(self) -> Result<()> {
        while self
            .client
            .until_disconnected(self.renew())
            .await?
            .is_none()
        {}
        Ok(())
    }

    async fn renew(&self) -> Result<()> {
        let state = &self.client.state;
        let request = pb::LeaseKeepAliveRequest { id: self.lease };
        let mut stream = Stream::open(self.client.channel(), &request).await?;

        // Real clients start at different times, so the first pause spreads the renewals.
        let interval = TTL / 3;
        let holders = state.plan.clients.lease_holders;
        let mut pause = interval * self.client.index as u32 / holders as u32;

        while stream.next().await?.message.ttl > 0 {
            if state.finished.initialized() {
                return Ok(());
            }
            tokio::select! {
                () = sleep(pause) => {}
                _ = state.finished.wait() => {}
                response = stream.next() => bail!("unexpected response: {:?}", response?.message),
            }
            stream.send(&request);
            pause = interval;
        }

        state.record_failure("lease", "a renewed lease has ended");
        Ok(())
    }
}
