//! Many clients of Nacos, which register instances, query them, and wait for pushes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use framework::NacosClient;
use serde_json::{Value, json};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::process::Servers;

pub(crate) const SERVICES_PER_CONNECTION: u16 = 10;

/// The queries of each connection, in the warm-up and again in the measurement.
const QUERIES: u16 = 50;

/// How often a change is timed.
const CHANGES: u16 = 9;

/// The service to which all connections subscribe.
const WATCHED: &str = "watched";

/// Time for the work that a server does after its responses.
const PAUSE: Duration = Duration::from_secs(2);

/// Time limit for the next client to finish a step.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);

/// What one server has needed.
pub(crate) struct Figures {
    memory_bytes: u64,
    /// Elapsed and CPU time for each instance.
    registration: (Duration, Duration),
    query_cpu: Duration,
    push: Duration,
}

impl Figures {
    /// The figures with their titles. Lower is better.
    pub(crate) fn rows(&self) -> [(&'static str, f64); 5] {
        let micros = |time: Duration| time.as_secs_f64() * 1e6;
        [
            ("resident memory, MB", self.memory_bytes as f64 / 1e6),
            ("CPU time of a query, µs", micros(self.query_cpu)),
            (
                "from a change to the last subscriber, ms",
                micros(self.push) / 1e3,
            ),
            (
                "time of all registrations, µs for each instance",
                micros(self.registration.0),
            ),
            (
                "their CPU time, µs for each instance",
                micros(self.registration.1),
            ),
        ]
    }
}

/// What all clients do next. Each reports when it is done.
#[derive(Clone, Copy)]
enum Step {
    Connect,
    Register,
    /// Queries that may fail, because a server can need long to load all services at once.
    WarmUp,
    Query,
    Subscribe,
    /// Changes the watched service to one instance with this port, and waits for the push.
    Change(u16),
}

/// Runs all steps on a server. Each connection has `scale` instances in each of its services.
pub(crate) async fn measure(
    address: &'static str,
    server: &Servers,
    connections: u16,
    scale: u16,
) -> Result<Figures> {
    let (steps, _) = watch::channel(Step::Connect);
    let (done, mut reports) = mpsc::channel(connections.into());
    let mut clients = JoinSet::new();
    for number in 0..connections {
        let client = Client {
            number,
            connections,
            scale,
            steps: steps.subscribe(),
            done: done.clone(),
        };
        clients.spawn(client.run(address));
    }
    // Returns the elapsed time, and the server's CPU time until a little later.
    let mut run = async |step| -> Result<(Duration, Duration)> {
        let before = server.sample()?;
        steps.send_replace(step);
        for _ in 0..connections {
            tokio::select! {
                report = timeout(STEP_TIMEOUT, reports.recv()) => report.context("a client does not finish")?,
                Some(failure) = clients.join_next() => Some(failure??),
            };
        }
        let elapsed = Instant::now() - before.at;
        sleep(PAUSE).await;
        Ok((elapsed, before.until(&server.sample()?).servers))
    };
    run(Step::Connect).await?;
    let (elapsed, cpu) = run(Step::Register).await?;
    run(Step::WarmUp).await?;
    let (_, query_cpu) = run(Step::Query).await?;
    run(Step::Subscribe).await?;
    let mut pushes = Vec::new();
    for port in 1..=CHANGES {
        pushes.push(run(Step::Change(port)).await?.0);
    }
    pushes.sort_unstable();
    let instances = u32::from(connections) * u32::from(SERVICES_PER_CONNECTION * scale);
    Ok(Figures {
        memory_bytes: server.rss_bytes()?,
        registration: (elapsed / instances, cpu / instances),
        query_cpu: query_cpu / (u32::from(connections) * u32::from(QUERIES)),
        push: pushes[pushes.len() / 2],
    })
}

/// The task of one connection.
struct Client {
    number: u16,
    connections: u16,
    scale: u16,
    steps: watch::Receiver<Step>,
    done: mpsc::Sender<()>,
}

impl Client {
    /// Returns only after a failure.
    async fn run(mut self, address: &str) -> Result<()> {
        let mut client =
            NacosClient::connect(address, json!({"source": "sdk", "module": "naming"})).await?;
        // The port in the last push that was reported.
        let mut known = 0;
        loop {
            let is_new = |push: &Value| watched_port(push) > known;
            tokio::select! {
                changed = self.steps.changed() => {
                    changed?;
                    let step = *self.steps.borrow_and_update();
                    self.execute(&client, step).await?;
                }
                push = client.push(is_new) => {
                    known = watched_port(&push?);
                    self.done.send(()).await?;
                }
            }
        }
    }

    async fn execute(&self, client: &NacosClient, step: Step) -> Result<()> {
        let service = |offset| format!("service-{}", (self.number + offset) % self.connections);
        match step {
            Step::Connect => {}
            Step::Register => {
                for offset in 0..SERVICES_PER_CONNECTION {
                    client
                        .ok(
                            "BatchInstance",
                            self.registration(&service(offset), 1..=self.scale),
                        )
                        .await?;
                }
            }
            Step::WarmUp => {
                for offset in 0..QUERIES {
                    client
                        .call("ServiceQuery", request(&service(offset)))
                        .await?;
                }
            }
            Step::Query => {
                for offset in 0..QUERIES {
                    client.ok("ServiceQuery", request(&service(offset))).await?;
                }
            }
            Step::Subscribe => drop(client.ok("SubscribeService", request(WATCHED)).await?),
            Step::Change(port) => {
                if self.number == 0 {
                    client
                        .ok("BatchInstance", self.registration(WATCHED, port..=port))
                        .await?;
                }
                // The push is reported.
                return Ok(());
            }
        }
        Ok(self.done.send(()).await?)
    }

    fn registration(&self, service: &str, ports: impl Iterator<Item = u16>) -> Value {
        let ip = format!("10.0.{}.{}", self.number / 250, self.number % 250 + 1);
        let instance = |port| json!({"ip": ip, "port": port, "metadata": {"version": "1.0.0"}});
        let mut request = request(service);
        request["type"] = "batchRegisterInstance".into();
        request["instances"] = ports.map(instance).collect();
        request
    }
}

fn request(service: &str) -> Value {
    json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service, "subscribe": true})
}

/// The port of the instance in a push; 0 if there is none.
fn watched_port(push: &Value) -> u64 {
    push["serviceInfo"]["hosts"][0]["port"]
        .as_u64()
        .unwrap_or(0)
}
