//! [`Chain`]: `catena up` under a stream of orders.

use std::{collections::HashMap, ops::Range, path::Path, time::Duration};

use anyhow::{Context, Result, bail};
use catena_app::data::{Database, Tables, now_ms, values};
use framework::programs::{DatabaseKind, DatabaseServer};
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use crate::{histogram::Histogram, up::Up};

/// The flag of each database, and its file with SQLite.
const DATABASES: [(&str, &str); 5] = [
    ("order-database", "orders"),
    ("inventory-database", "inventory"),
    ("payment-database", "payments"),
    ("notification-database", "notifications"),
    ("queue-url", "queue"),
];

/// How long the confirmations may take after the last request.
const PATIENCE: Duration = Duration::from_secs(120);

pub(crate) struct Chain {
    /// In the order of [`DATABASES`].
    databases: Vec<Database>,
    up: Up,
    _server: Option<DatabaseServer>,
}

impl Chain {
    pub(crate) async fn start(program: &Path, uses_postgres: bool) -> Result<Self> {
        let mut flags = Vec::from(
            ["--queue-retention=10s", "--queue-barrier-retention=10s"].map(str::to_owned),
        );
        let (mut server, mut urls) = (None, Vec::new());
        if uses_postgres {
            // Each of the three processes has a pool for each database.
            let started = DatabaseServer::start_with(
                DatabaseKind::Postgres,
                &["-c", "max_connections=200", "-c", "fsync=on"],
            );
            let server = server.insert(started.await?);
            for (flag, _) in DATABASES {
                let url = server.create_database()?;
                flags.push(format!("--{flag}={url}"));
                urls.push(url);
            }
        }

        let (up, mut databases) = (Up::start(program, &flags).await?, Vec::new());
        if !uses_postgres {
            urls.extend(
                DATABASES.map(|(_, file)| format!("sqlite:{}/{file}.db", up.dir.path().display())),
            );
        }

        for url in urls {
            databases.push(Database::open(&url, &Tables::new("benches", &[])).await?);
        }
        Ok(Self {
            databases,
            up,
            _server: server,
        })
    }

    /// Places these orders. Returns a row of the report, and the p99 of their latency.
    pub(crate) async fn measure(
        &self,
        numbers: Range<u32>,
        rate: u32,
    ) -> Result<(String, Duration)> {
        let members = self.up.members();
        let (before, start, start_ms) = (members.sample()?, Instant::now(), now_ms());
        let mut requests = JoinSet::new();
        for number in numbers.clone() {
            let delay = Duration::from_secs((number - numbers.start).into()) / rate;
            sleep_until(start + delay).await;
            let response = self.up.order(number, self.up.gateway(number));
            requests.spawn(async move { (response.await, start_ms + delay.as_millis() as i64) });
        }

        let mut due_ms = HashMap::new();
        for (response, due) in requests.join_all().await {
            due_ms.insert(response?, due);
        }

        let (services, queue) = self.databases.split_at(4);
        let (outbox, barrier) = (
            rows(services, "catena_outbox").await?,
            rows(services, "catena_barrier").await?,
        );

        let queue = rows(queue, "catena_queue_messages").await?;
        let (mut latencies, mut end_ms) = (Histogram::default(), start_ms);
        for (id, time) in self.confirmations(&numbers).await? {
            latencies.record(Duration::from_millis(
                (time - due_ms.get(&id).context("an unknown order")?).try_into()?,
            ));
            end_ms = end_ms.max(time);
        }

        let (used, count) = (before.until(&members.sample()?), numbers.len() as f64);
        let status = self
            .up
            .post(self.up.store_port, "/v3/maintenance/status", "-", json!({}))
            .await?;
        let p99 = latencies.quantile(0.99);
        let row = format!(
            "| {} | {:.0} | {} | {} | {:.2} | {} | {outbox} | {barrier} | {queue} | {} |",
            numbers.end,
            count * 1e3 / (end_ms - start_ms) as f64,
            latencies.quantile(0.5).as_millis(),
            p99.as_millis(),
            used.servers.as_secs_f64() * 1e3 / count,
            members.anonymous_bytes()? >> 20,
            status["header"]["revision"].as_str().unwrap_or_default(),
        );
        Ok((row, p99))
    }

    /// Waits for the notifications of these orders, and returns the id and the time of each.
    async fn confirmations(&self, numbers: &Range<u32>) -> Result<Vec<(String, i64)>> {
        let begun = Instant::now();
        while begun.elapsed() < PATIENCE {
            sleep(Duration::from_millis(500)).await;
            let read = "SELECT order_id, created_ms FROM order_notifications WHERE state = 'CONFIRMED' ORDER BY id LIMIT ? OFFSET ?";
            let rows = self.databases[3]
                .query(read, values![numbers.end - numbers.start, numbers.start])
                .await?;
            if rows.len() == numbers.len() {
                return rows
                    .iter()
                    .map(|row| Ok((row.text(0)?, row.integer(1)?)))
                    .collect();
            }
        }
        bail!("not all orders were confirmed")
    }
}

async fn rows(databases: &[Database], table: &str) -> Result<i64> {
    let mut sum = 0;
    for database in databases {
        let count = database
            .query(&format!("SELECT COUNT(*) FROM {table}"), values![])
            .await?;
        sum += count.first().context("no count")?.integer(0)?;
    }
    Ok(sum)
}
