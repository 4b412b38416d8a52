//! [`Gateway`]: Catena's gateway, which finds its routes and services in the store.

use std::{io, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use axum::Router;
use framework::{
    RunningTool, Tool, eventually, free_port, http_get,
    message::{self, Op},
};
use futures_util::future::try_join_all;
use serde_json::json;
use tokio::{net::TcpListener, task::JoinSet};

use crate::growth::workloads::client::Client;

const SERVICES: usize = 50;
const REQUESTS_PER_SEC: usize = 15;
const START_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Gateway {
    client: Client,
    address: String,
    process: RunningTool,
    /// One server is the instance of all services.
    _upstream: JoinSet<io::Result<()>>,
}

impl Gateway {
    /// Returns when the gateway has found all services.
    pub(crate) async fn start(client: Client, program: &Path, endpoints: &str) -> Result<Self> {
        let upstream = start_services(&client).await?;
        let catena = Tool::new(program.to_owned()).env("CATENA_ENDPOINTS", endpoints);
        publish_routes(&catena)
            .context("cannot publish the routes; --gateway must name `catena`")?;

        let address = format!("127.0.0.1:{}", free_port());
        let listen = format!("--gateway-listen={address}");
        let gateway = Self {
            client,
            address,
            process: catena.spawn(&["run", "gateway", "--gateway-built-in=none", &listen])?,
            _upstream: upstream,
        };

        let call_all =
            async || try_join_all((0..SERVICES).map(|service| gateway.call(service))).await;
        eventually("the gateway's services", START_TIMEOUT, call_all)
            .await
            .with_context(|| gateway.process.output())?;
        Ok(gateway)
    }

    /// Calls the services in turn.
    pub(crate) async fn run(self) -> Result<()> {
        let gateway = &self;
        let call = |index| async move {
            gateway.client.check(gateway.call(index % SERVICES).await);
        };
        self.client.state.at_rate(REQUESTS_PER_SEC, call).await;
        Ok(())
    }

    async fn call(&self, service: usize) -> Result<()> {
        let status = http_get(&self.address, &format!("/{service}"))
            .await?
            .status;
        ensure!(status == 200, "status {status} for service-{service}");
        Ok(())
    }
}

async fn start_services(client: &Client) -> Result<JoinSet<io::Result<()>>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let mut server = JoinSet::new();
    server.spawn(axum::serve(listener, Router::new().fallback(async || "ok")).into_future());

    let keys = (0..SERVICES).map(|service| format!("/services/service-{service}/1"));
    let puts = keys.map(|key| message::put(key, address.clone()).op());
    client.commit(puts.collect()).await?;
    Ok(server)
}

fn publish_routes(catena: &Tool) -> Result<()> {
    let route = |index| json!({"path": format!("/{index}"), "service": format!("service-{index}")});
    let routes: Vec<_> = (0..SERVICES).map(route).collect();
    let document = json!({"gateway": {"routes": routes}}).to_string();

    let command = ["ctl", "config", "put", "gateway", "routes.json", "-"];
    catena.run_with_input(&command, &document)?.ok()?;
    Ok(())
}
