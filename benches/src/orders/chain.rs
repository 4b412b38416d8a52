//! [`Chain`]: `catena up` under a stream of orders.

use std::{
    collections::HashMap,
    ops::Range,
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::data::now_ms;
use catena_middleware::web_client::WebClient;
use hyper::Request;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection, SqliteConnection};
use tempfile::TempDir;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use crate::{histogram::Histogram, process::Servers, scratch::running_children};

const USERS: u32 = 100;
const DATABASES: [&str; 4] = ["orders", "inventory", "payments", "notifications"];

/// How long the start may take, and the confirmations after the last request.
const PATIENCE: Duration = Duration::from_secs(120);

pub(crate) struct Chain {
    up: Child,
    dir: TempDir,
    client: WebClient,
    store_port: u16,
    gateway_port: u16,
}

impl Chain {
    pub(crate) async fn start(program: &Path) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let (store_port, gateway_port) =
            (framework::free_port_range(6), framework::free_port_range(3));
        let up = Command::new(program)
            .args([
                "up",
                "--grpc-port=0",
                "--queue-retention=10s",
                "--queue-barrier-retention=10s",
                "--data-dir",
            ])
            .arg(dir.path())
            .args([
                format!("--first-port={store_port}"),
                format!("--http-port={gateway_port}"),
            ])
            .stdout(Stdio::null())
            .spawn()?;
        let client = WebClient::new(&"http://127.0.0.1".parse()?).map_err(anyhow::Error::msg)?;
        let this = Self {
            up,
            dir,
            client,
            store_port,
            gateway_port,
        };
        let begun = Instant::now();
        while let Err(error) = this.stock_up().await {
            ensure!(
                begun.elapsed() < PATIENCE,
                "the chain does not start: {error}"
            );
            sleep(Duration::from_millis(500)).await;
        }
        // The consumers divide their partitions.
        sleep(Duration::from_secs(3)).await;
        Ok(this)
    }

    async fn stock_up(&self) -> Result<()> {
        self.post(
            self.gateway_port,
            "/admin/products/tea/stock",
            "stock",
            json!({"quantity": 1_000_000_000}),
        )
        .await?;
        for user in 0..USERS {
            let path = format!("/admin/balances/user{user}/deposits");
            self.post(
                self.gateway_port,
                &path,
                "money",
                json!({"cents": 1_000_000_000_000_i64}),
            )
            .await?;
        }
        Ok(())
    }

    fn post(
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

    /// Places these orders, and returns a row of the report.
    pub(crate) async fn measure(&self, numbers: Range<u32>, rate: u32) -> Result<String> {
        let members = running_children(self.up.id()).into_iter();
        let members = Servers::new(
            members
                .map(|pid| pid.as_raw_pid().cast_unsigned())
                .collect(),
        );
        let (before, start, start_ms) = (members.sample()?, Instant::now(), now_ms());
        let mut requests = JoinSet::new();
        for number in numbers.clone() {
            let delay = Duration::from_secs((number - numbers.start).into()) / rate;
            sleep_until(start + delay).await;
            let order = json!({"user": format!("user{}", number % USERS), "items": [{"sku": "tea", "quantity": 1}]});
            let response = self.post(
                self.gateway_port + (number % 3) as u16,
                "/orders",
                &number.to_string(),
                order,
            );
            requests.spawn(async move { (response.await, start_ms + delay.as_millis() as i64) });
        }
        let mut due_ms = HashMap::new();
        for (response, due) in requests.join_all().await {
            due_ms.insert(
                response?["data"]["id"]
                    .as_str()
                    .context("no id")?
                    .to_owned(),
                due,
            );
        }
        let (outbox, barrier) = (
            self.rows(&DATABASES, "catena_outbox").await?,
            self.rows(&DATABASES, "catena_barrier").await?,
        );
        let queue = self.rows(&["queue"], "catena_queue_messages").await?;
        let (mut latencies, mut end_ms) = (Histogram::default(), start_ms);
        for (id, time) in self.confirmations(&numbers).await? {
            latencies.record(Duration::from_millis(
                (time - due_ms.get(&id).context("an unknown order")?).try_into()?,
            ));
            end_ms = end_ms.max(time);
        }
        let (used, count) = (before.until(&members.sample()?), numbers.len() as f64);
        let status = self
            .post(self.store_port, "/v3/maintenance/status", "-", json!({}))
            .await?;
        Ok(format!(
            "| {} | {:.0} | {} | {} | {:.2} | {} | {outbox} | {barrier} | {queue} | {} |",
            numbers.end,
            count * 1e3 / (end_ms - start_ms) as f64,
            latencies.quantile(0.5).as_millis(),
            latencies.quantile(0.99).as_millis(),
            used.servers.as_secs_f64() * 1e3 / count,
            members.anonymous_bytes()? >> 20,
            status["header"]["revision"].as_str().unwrap_or_default(),
        ))
    }

    /// Waits for the notifications of these orders, and returns the id and the time of each.
    async fn confirmations(&self, numbers: &Range<u32>) -> Result<Vec<(String, i64)>> {
        let (mut database, begun) = (self.open("notifications").await?, Instant::now());
        while begun.elapsed() < PATIENCE {
            sleep(Duration::from_millis(500)).await;
            let read = "SELECT order_id, created_ms FROM order_notifications WHERE id > ? AND state = 'CONFIRMED'";
            let rows = sqlx::query_as(read)
                .bind(numbers.start)
                .fetch_all(&mut database)
                .await?;
            if rows.len() == numbers.len() {
                return Ok(rows);
            }
        }
        bail!("not all orders were confirmed")
    }

    async fn rows(&self, databases: &[&str], table: &str) -> Result<i64> {
        let mut sum = 0;
        for database in databases {
            let count = sqlx::query_scalar::<_, i64>(AssertSqlSafe(format!(
                "SELECT COUNT(*) FROM {table}"
            )));
            sum += count.fetch_one(&mut self.open(database).await?).await?;
        }
        Ok(sum)
    }

    async fn open(&self, name: &str) -> Result<SqliteConnection> {
        let url = format!("sqlite:{}/{name}.db?mode=ro", self.dir.path().display());
        Ok(SqliteConnection::connect(&url).await?)
    }
}

impl Drop for Chain {
    fn drop(&mut self) {
        let up = rustix::process::Pid::from_child(&self.up);
        let _has_exited = rustix::process::kill_process(up, rustix::process::Signal::INT);
        let _has_exited = self.up.wait();
    }
}
