//! [`Traffic`]: a service and a client in each region, so that a region gets writes even while it is cut off.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use axum::{Router, routing::get};
use framework::http_request;
use parking_lot::Mutex;
use tokio::{
    net::TcpListener,
    time::{sleep, timeout},
};

use super::world::HOSTS;
use crate::network::{Network, address};

/// The time that the service takes for a write, and the pause of each client after a response.
const STEP: Duration = Duration::from_millis(100);

/// The `timeout` of the route, during which a service may work on a write.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(5);

const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

/// When each write has reached a service, and in which region.
#[derive(Clone, Default)]
pub(super) struct Traffic(Arc<Mutex<Vec<(Instant, usize)>>>);

impl Traffic {
    pub(super) fn start(&self, network: &Network) -> Result<()> {
        for host in HOSTS {
            let writes = self.0.clone();
            let record = async move || {
                writes.lock().push((Instant::now(), host));
                sleep(STEP).await;
                host.to_string()
            };
            let routes = Router::new().route(
                "/v1/orders",
                get(async move || host.to_string()).post(record),
            );

            network.spawn_task(&host.to_string(), async move {
                tokio::spawn(async move {
                    loop {
                        write(&address(host)).await;
                        sleep(STEP).await;
                    }
                });
                Ok(axum::serve(TcpListener::bind("127.0.0.1:9000").await?, routes).await?)
            })?;
        }
        Ok(())
    }

    /// The time without writes at each change of the writer. Fails if a write of the old region could
    /// still have been running.
    pub(super) fn handovers(&self) -> Result<Vec<Duration>> {
        let mut writes = self.0.lock().clone();
        writes.sort_unstable();

        let mut pauses = Vec::new();
        for pair in writes.windows(2).filter(|it| it[0].1 != it[1].1) {
            let pause = pair[1].0 - pair[0].0;
            // A gateway counts the timeout from before the service sees the request.
            ensure!(
                pause > ROUTE_TIMEOUT / 2,
                "r{} wrote {pause:?} after r{}",
                pair[1].1,
                pair[0].1
            );
            pauses.push(pause);
        }
        Ok(pauses)
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }
}

/// Sends a write to a gateway, and returns the region that has made it.
pub(super) async fn write(ip: &str) -> Option<usize> {
    let gateway = format!("{ip}:8080");
    let response = timeout(
        CLIENT_TIMEOUT,
        http_request(&gateway, "POST", "/orders", "{}"),
    );
    let response = response.await.ok()?.ok()?;
    response
        .body
        .parse()
        .ok()
        .filter(|_| response.status == 200)
}
