//! Many clients of Nacos, which register instances, publish documents, query both, and wait for pushes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use framework::NacosClient;
use serde_json::{Value, json};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::process::Servers;

pub(crate) const SERVICES_PER_CONNECTION: u16 = 10;

/// The queries of all connections together, in the warm-up and again in the measurement.
const QUERIES: u16 = 20_000;

/// How often a change is timed.
const CHANGES: u16 = 5;

/// The service to which all connections subscribe.
const WATCHED: &str = "watched";

/// Time for the work that a server does after its responses.
const PAUSE: Duration = Duration::from_secs(1);

/// Timeout for the next client to finish a step.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);

/// The size of the load.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub(crate) connections: u16,
    /// The instances that a connection has in each of its services.
    pub(crate) scale: u16,
    pub(crate) documents: u16,
}

impl Size {
    pub(crate) fn instances(self) -> u32 {
        u32::from(self.connections) * u32::from(SERVICES_PER_CONNECTION * self.scale)
    }
}

/// The results of one server, with their titles. Lower is better.
pub(crate) type Figures = Vec<(&'static str, f64)>;

/// What all clients do next. Each reports when it is done.
#[derive(Clone, Copy)]
enum Step {
    Connect,
    Register,
    /// Queries that may fail, because a server can need long to load all services at once.
    WarmUp,
    Query,
    PublishDocuments,
    ReadDocuments,
    Subscribe,
    /// Changes the watched service to one instance with this port, and waits for the push.
    Change(u16),
}

/// Runs all steps on a server.
pub(super) async fn measure(
    address: &'static str,
    server: &Servers,
    size: Size,
) -> Result<Figures> {
    let connections = size.connections;
    let (steps, _) = watch::channel(Step::Connect);
    let (done, mut reports) = mpsc::channel(connections.into());
    let mut clients = JoinSet::new();
    for number in 0..connections {
        let client = Client {
            number,
            size,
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

    let micros = |time: Duration, count: u32| time.as_secs_f64() * 1e6 / f64::from(count);
    let (_, cpu) = run(Step::Register).await?;
    let mut figures = vec![(
        "CPU time to register an instance, µs",
        micros(cpu, size.instances()),
    )];
    run(Step::WarmUp).await?;

    let (_, cpu) = run(Step::Query).await?;
    figures.push((
        "CPU time to query a service, µs",
        micros(cpu, QUERIES.into()),
    ));

    if size.documents > 0 {
        let (_, cpu) = run(Step::PublishDocuments).await?;
        figures.push((
            "CPU time to publish a document, µs",
            micros(cpu, size.documents.into()),
        ));
        let (_, cpu) = run(Step::ReadDocuments).await?;
        figures.push((
            "CPU time to read a document, µs",
            micros(cpu, QUERIES.into()),
        ));
    }
    run(Step::Subscribe).await?;

    let mut pushes = Vec::new();
    for port in 1..=CHANGES {
        pushes.push(run(Step::Change(port)).await?.0);
    }
    pushes.sort_unstable();

    let push = pushes[pushes.len() / 2];
    figures.push((
        "from a change to the last subscriber, ms",
        push.as_secs_f64() * 1e3,
    ));
    figures.push(("resident memory, MB", server.rss_bytes()? as f64 / 1e6));
    Ok(figures)
}

/// The task of one connection.
struct Client {
    number: u16,
    size: Size,
    steps: watch::Receiver<Step>,
    done: mpsc::Sender<()>,
}

impl Client {
    /// Returns only after a failure.
    async fn run(mut self, address: &str) -> Result<()> {
        let mut client =
            NacosClient::connect_unconfirmed(address, json!({"source": "sdk", "module": "naming"}))
                .await?;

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
        let Size {
            connections,
            scale,
            documents,
        } = self.size;
        let service = |offset| format!("service-{}", (self.number + offset) % connections);

        // The numbers of this client's requests, if all clients share `total` requests.
        let share = |total| (self.number..total).step_by(connections.into());
        match step {
            Step::Connect => {}
            Step::Register => {
                for offset in 0..SERVICES_PER_CONNECTION {
                    client
                        .ok(
                            "BatchInstance",
                            self.registration(&service(offset), 1..=scale),
                        )
                        .await?;
                }
            }
            Step::WarmUp => {
                for number in share(QUERIES) {
                    client
                        .call("ServiceQuery", request(&service(number / connections)))
                        .await?;
                }
            }
            Step::Query => {
                let expected = usize::from(SERVICES_PER_CONNECTION * scale);
                for number in share(QUERIES) {
                    let found = client
                        .ok("ServiceQuery", request(&service(number / connections)))
                        .await?;
                    let count = found["serviceInfo"]["hosts"].as_array().map(Vec::len);
                    ensure!(count == Some(expected), "a service has {count:?} instances");
                }
            }
            Step::PublishDocuments => {
                for number in share(documents) {
                    let mut request = document(number);
                    request["content"] = format!("{number:0100}").into();
                    client.ok("ConfigPublish", request).await?;
                }
            }
            Step::ReadDocuments => {
                for number in share(QUERIES) {
                    client
                        .ok("ConfigQuery", document(number % documents))
                        .await?;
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
        let instance = |port| json!({"ip": ip, "port": port, "weight": 1.0, "healthy": true, "enabled": true, "ephemeral": true, "metadata": {"version": "1.0.0"}});
        let mut request = request(service);
        request["type"] = "batchRegisterInstance".into();
        request["instances"] = ports.map(instance).collect();
        request
    }
}

fn request(service: &str) -> Value {
    json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": service, "subscribe": true})
}

fn document(number: u16) -> Value {
    json!({"tenant": "", "group": "DEFAULT_GROUP", "dataId": format!("document-{number}"), "additionMap": {}})
}

/// The highest port in a push; 0 if there is none. In r-nacos, a batch does not replace the earlier instances.
fn watched_port(push: &Value) -> u64 {
    let hosts = push["serviceInfo"]["hosts"]
        .as_array()
        .into_iter()
        .flatten();
    hosts
        .filter_map(|host| host["port"].as_u64())
        .max()
        .unwrap_or(0)
}
