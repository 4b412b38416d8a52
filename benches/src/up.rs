//! [`Up`]: a running `catena up`.

use std::{
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use catena_middleware::web_client::WebClient;
use hyper::Request;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::{process::Servers, scratch::running_children};

/// The users who have money: `user0` and so on.
pub(crate) const USERS: u32 = 100;

/// How long the start may take.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Three members with all services. Dropping it stops them, and deletes their data.
pub(crate) struct Up {
    up: Child,
    pub(crate) dir: TempDir,
    client: WebClient,
    /// The client port of the first member.
    pub(crate) store_port: u16,
    gateway_port: u16,
}

impl Up {
    /// Returns when there are goods and money for orders.
    pub(crate) async fn start(program: &Path, flags: &[String]) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let (store_port, gateway_port) =
            (framework::free_port_range(6), framework::free_port_range(3));
        let up = Command::new(program)
            .args(["up", "--grpc-port=0", "--data-dir"])
            .arg(dir.path())
            .args([
                format!("--first-port={store_port}"),
                format!("--http-port={gateway_port}"),
            ])
            .args(flags)
            .stdout(Stdio::null())
            .spawn()?;

        let client = WebClient::new(&"http://127.0.0.1".parse()?).map_err(anyhow::Error::msg)?;
        let mut this = Self {
            up,
            dir,
            client,
            store_port,
            gateway_port,
        };

        let begun = Instant::now();
        while let Err(error) = this.stock_up().await {
            ensure!(
                begun.elapsed() < START_TIMEOUT && this.up.try_wait()?.is_none(),
                "`catena up` does not start: {error}"
            );
            sleep(Duration::from_millis(500)).await;
        }

        // The consumers divide their partitions.
        sleep(Duration::from_secs(3)).await;
        Ok(this)
    }

    async fn stock_up(&self) -> Result<()> {
        let stock = json!({"quantity": 1_000_000_000});
        self.post(self.gateway(0), "/admin/products/tea/stock", "stock", stock)
            .await?;
        for user in 0..USERS {
            let (path, money) = (
                format!("/admin/balances/user{user}/deposits"),
                json!({"cents": 1_000_000_000_000_i64}),
            );
            self.post(self.gateway(0), &path, "money", money).await?;
        }
        Ok(())
    }

    /// The port of one of the gateways, in turn.
    pub(crate) fn gateway(&self, number: u32) -> u16 {
        self.gateway_port + (number % 3) as u16
    }

    /// The processes of the members that run now.
    pub(crate) fn pids(&self) -> Vec<u32> {
        let members = running_children(self.up.id()).into_iter();
        members
            .map(|pid| pid.as_raw_pid().cast_unsigned())
            .collect()
    }

    pub(crate) fn members(&self) -> Servers {
        Servers::new(self.pids())
    }

    /// Places the order with this number at a gateway, and returns its id.
    pub(crate) fn order(
        &self,
        number: u32,
        port: u16,
    ) -> impl Future<Output = Result<String>> + use<> {
        let order = json!({"user": format!("user{}", number % USERS), "items": [{"sku": "tea", "quantity": 1}]});
        let response = self.post(port, "/orders", &number.to_string(), order);
        async {
            Ok(serde_json::from_value(
                response.await?["data"]["id"].take(),
            )?)
        }
    }

    pub(crate) async fn get(&self, port: u16, path: &str) -> Result<Bytes> {
        let response = self
            .client
            .get(format!("http://127.0.0.1:{port}{path}").parse()?)
            .await;
        let response = response.map_err(anyhow::Error::msg)?;
        ensure!(response.status().is_success(), "{:?}", response.body());
        Ok(response.into_body())
    }

    pub(crate) fn post(
        &self,
        port: u16,
        path: &str,
        key: &str,
        body: Value,
    ) -> impl Future<Output = Result<Value>> + use<> {
        let request = Request::post(format!("http://127.0.0.1:{port}{path}"))
            .header("content-type", "application/json")
            .header("idempotency-key", key)
            .body(body.to_string().into());
        let response = request.map(|request| self.client.send(request));
        async {
            let response = response?.await.map_err(anyhow::Error::msg)?;
            let body: Value = serde_json::from_slice(response.body())?;
            ensure!(response.status().is_success(), "{body}");
            Ok(body)
        }
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        if let Ok(None) = self.up.try_wait() {
            let up = rustix::process::Pid::from_child(&self.up);
            let _has_exited = rustix::process::kill_process(up, rustix::process::Signal::INT);
            let _has_exited = self.up.wait();
        }
    }
}
