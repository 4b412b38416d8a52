//! [`Soak`]: a mixed load on `catena up`, whose requests are repeated until they succeed.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_client::{Kv, Options, Remote, pb, request};
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{
    histogram::Histogram,
    up::{USERS, Up},
};

/// The keys that puts write in turn.
const KEYS: u32 = 10_000;

/// How long a request is repeated, and the pause before each repetition.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    Put,
    Get,
    /// A key with a lease of 5 s is written, and a watch reports it.
    Watch,
    /// The gateway reads a user.
    User,
    /// An order is placed, and followed until it is confirmed.
    Order,
    /// A put to an etcd without other load. If its latency rises too, the cause may be the machine.
    Control,
}

impl Work {
    /// Each kind with its title, and its requests per second.
    pub(crate) const ALL: [(Self, &str, u32); 6] = [
        (Self::Put, "put", 200),
        (Self::Get, "get", 400),
        (Self::Watch, "lease and watch", 10),
        (Self::User, "user", 200),
        (Self::Order, "order", 30),
        (Self::Control, "control", 5),
    ];
}

pub(crate) struct Soak {
    pub(crate) up: Up,
    store: Remote,
    control: Remote,
}

impl Soak {
    pub(crate) async fn new(up: Up, control_endpoint: String) -> Result<Arc<Self>> {
        let list = up
            .post(up.store_port, "/v3/cluster/member/list", "-", json!({}))
            .await?;
        let members = list["members"].as_array().into_iter().flatten();
        let endpoints =
            Vec::from_iter(members.filter_map(|it| Some(it["clientURLs"][0].as_str()?.to_owned())));
        let user = json!({"name": "Alice", "email": "alice@example.com", "age": 30});
        up.post(up.gateway(0), "/users", "user", user).await?;
        let store = Remote::connect(&endpoints, Options::default())?;
        let control = Remote::connect(&[control_endpoint], Options::default())?;
        Ok(Arc::new(Self { up, store, control }))
    }

    /// Deletes the history of the store. `catena up` would keep it until half of the quota is used.
    pub(crate) async fn compact(&self) -> Result<()> {
        let header = self.store.range(request::get("soak")).await?.header;
        let revision = header.context("the response has no header")?.revision;
        self.store
            .compact(pb::CompactionRequest {
                revision,
                physical: false,
            })
            .await?;
        Ok(())
    }

    /// Sends the requests with these numbers from `start` on. Their latency counts from when they are due.
    pub(crate) async fn load(
        self: Arc<Self>,
        work: Work,
        rate: u32,
        numbers: std::ops::Range<u32>,
        start: Instant,
    ) -> Result<Histogram> {
        let (mut requests, mut latencies) = (JoinSet::new(), Histogram::default());
        for number in numbers.clone() {
            let (this, due) = (
                self.clone(),
                start + Duration::from_secs((number - numbers.start).into()) / rate,
            );
            sleep_until(due).await;
            requests.spawn(async move { this.repeat(work, number).await.map(|()| due.elapsed()) });
            while let Some(latency) = requests.try_join_next() {
                latencies.record(latency??);
            }
        }

        while let Some(latency) = requests.join_next().await {
            latencies.record(latency??);
        }
        Ok(latencies)
    }

    async fn repeat(&self, work: Work, number: u32) -> Result<()> {
        let (end, mut attempt) = (Instant::now() + PATIENCE, number);
        loop {
            let result = timeout(
                PATIENCE,
                self.attempt(work, number, self.up.gateway(attempt)),
            )
            .await;

            match result.context("no answer").flatten() {
                Err(_) if Instant::now() < end => sleep(RETRY_PAUSE).await,
                result => {
                    return result
                        .with_context(|| format!("{work:?} {number} fails for {PATIENCE:?}"));
                }
            }
            attempt += 1;
        }
    }

    async fn attempt(&self, work: Work, number: u32, port: u16) -> Result<()> {
        let key = format!("soak/{}", number % KEYS);
        match work {
            Work::Put => drop(self.store.put(request::put(key, vec![7; 256])).await?),
            Work::Control => drop(self.control.put(request::put(key, vec![7; 256])).await?),
            Work::Get => drop(self.store.range(request::get(key)).await?),
            Work::Watch => {
                let (key, lease) = (
                    format!("leased/{number}"),
                    self.store.lease_grant(request::grant(5)).await?.id,
                );
                let mut watcher = self.store.watch(request::watch(key.clone())).await?;
                self.store
                    .put(pb::PutRequest {
                        lease,
                        ..request::put(key, "")
                    })
                    .await?;
                while watcher.next().await?.is_progress() {}
            }
            Work::User => drop(self.up.get(port, "/users/1").await?),
            Work::Order => {
                let id = self.up.order(number, port).await?;
                let events = self
                    .up
                    .get(
                        port,
                        &format!("/orders/{id}/events?user=user{}", number % USERS),
                    )
                    .await?;
                ensure!(
                    String::from_utf8_lossy(&events).contains("CONFIRMED"),
                    "{events:?}"
                );
            }
        }
        Ok(())
    }
}
