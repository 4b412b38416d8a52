//! Instances of the user service are restarted and killed while clients call them through gateways,
//! which are restarted too.

mod balanced_client;
mod deployment;

use std::{
    env,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use framework::wait_until;
use serde_json::json;
use tokio::task::JoinSet;

use self::{
    balanced_client::BalancedClient,
    deployment::{Deployment, RunningInstance},
};
use crate::fixture::{
    STEP_TIMEOUT,
    http_client::{Client, Response, VERSIONS, Version},
};

/// Instances that are restarted one after another.
const INSTANCES: usize = 3;

/// Gateways that are restarted one after another.
const GATEWAYS: usize = 2;

/// Concurrent callers, half of them over each protocol version. Each instance has enough database
/// connections for all of them.
const CALLERS: usize = 8;

/// The minimum number of requests during the restarts. [`REQUESTS_VARIABLE`] can raise it, which
/// also raises the number of restarts.
const REQUESTS_MIN: u64 = 2_000;

/// Environment variable with the minimum number of requests.
const REQUESTS_VARIABLE: &str = "CATENA_ROLLING_REQUESTS";

/// So many equal responses in a row show that the gateway no longer calls the killed instance.
const STABLE_RESPONSES: usize = 200;

/// Callers that send requests until they are stopped.
struct Callers {
    tasks: JoinSet<Vec<String>>,
    stopped: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
}

impl Callers {
    fn start(deployment: &Deployment) -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let sent = Arc::new(AtomicU64::new(0));
        let mut tasks = JoinSet::new();
        for number in 0..CALLERS {
            let version = VERSIONS[number % VERSIONS.len()];
            // Each gateway begins with callers of both versions.
            let first = number / VERSIONS.len();
            let mut client = BalancedClient::new(version, deployment.addresses(), first);

            let (stopped, sent) = (stopped.clone(), sent.clone());
            tasks.spawn(async move {
                let mut failures = Vec::new();
                while !stopped.load(Ordering::Relaxed) {
                    match client.get("/user/1").await {
                        Ok(response) if response.status == 200 => {}
                        Ok(response) => failures.push(format!("{response:?}")),
                        Err(error) => failures.push(format!("{version:?}: {error:?}")),
                    }
                    sent.fetch_add(1, Ordering::Relaxed);
                }
                failures
            });
        }

        Self {
            tasks,
            stopped,
            sent,
        }
    }

    fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Stops the callers; returns a description of each failed request.
    async fn stop(self) -> Vec<String> {
        self.stopped.store(true, Ordering::Relaxed);
        self.tasks.join_all().await.into_iter().flatten().collect()
    }
}

async fn deployment(gateways: usize, instances: usize) -> (Deployment, Vec<RunningInstance>) {
    let deployment = Deployment::start(gateways).await;
    let mut running = Vec::new();
    for number in 0..instances {
        running.push(deployment.instance(&format!("user-{number}")).await);
    }
    let mut client = Client::connect(Version::Http1, deployment.address()).await;
    let user = json!({"name": "a", "email": "a@b.c", "age": 7}).to_string();
    let created = client.call("POST", "/users", Some(&user)).await;
    assert_eq!(created.status, 201, "{created:?}");
    (deployment, running)
}

fn requests_min() -> u64 {
    let count = env::var(REQUESTS_VARIABLE).ok();
    count.map_or(REQUESTS_MIN, |text| text.parse().unwrap())
}

/// All instances and gateways are restarted under load, repeatedly until enough requests were sent.
/// No request fails. This command sends 100,000 requests:
///
/// ```text
/// CATENA_ROLLING_REQUESTS=100000 tests/run gateway rolling_restart --nocapture
/// ```
#[tokio::test]
async fn no_request_fails_during_a_rolling_restart() {
    let (mut deployment, mut running) = deployment(GATEWAYS, INSTANCES).await;
    let callers = Callers::start(&deployment);
    let (mut rounds, wanted) = (0, requests_min());
    while rounds == 0 || callers.sent() < wanted {
        for number in 0..INSTANCES {
            running.remove(0).shut_down().await;
            running.push(deployment.instance(&format!("user-{number}")).await);
        }
        for number in 0..GATEWAYS {
            deployment.restart_gateway(number).await;
        }
        rounds += 1;
    }

    let sent = callers.sent();
    let failures = callers.stop().await;
    eprintln!(
        "{sent} requests over {rounds} rolling restarts of {INSTANCES} instances and {GATEWAYS} gateways"
    );

    let shown = &failures[..failures.len().min(5)];
    assert!(
        failures.is_empty(),
        "{} of {sent} failed: {shown:?}",
        failures.len()
    );

    for instance in running {
        instance.shut_down().await;
    }
    deployment.stop().await;
}

async fn call(client: &mut Client) -> Response {
    client.call("GET", "/user/1", None).await
}

/// Sends requests until [`STABLE_RESPONSES`] consecutive responses have the wanted status and
/// reason. Other responses may come first, for calls that were sent to the killed instance.
async fn wait_for_stable(client: &mut Client, wanted: (u16, &str)) {
    let mut in_a_row = 0;
    wait_until("the responses are stable", STEP_TIMEOUT, async || {
        let response = call(client).await;
        assert!(matches!(response.status, 200 | 503), "{response:?}");
        in_a_row = match (response.status, response.reason().as_str()) == wanted {
            true => in_a_row + 1,
            false => 0,
        };
        (in_a_row == STABLE_RESPONSES).then_some(())
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn gateway_stops_calling_killed_instances() {
    let (deployment, mut running) = deployment(1, 2).await;
    let mut client = Client::connect(Version::Http1, deployment.address()).await;
    wait_until(
        "both instances have been called",
        STEP_TIMEOUT,
        async || {
            assert_eq!(call(&mut client).await.status, 200);
            let slots = deployment.channel().instances();
            slots.iter().all(|slot| slot.rtt.is_some()).then_some(())
        },
    )
    .await
    .unwrap();
    let text = deployment.metrics();
    for line in [
        "catena_channel_instances{service=\"user\"} 2",
        "catena_discovery_instances{service=\"user\"} 2",
    ] {
        assert!(text.lines().any(|found| found == line), "{line} in {text}");
    }

    running.remove(0).kill();
    wait_for_stable(&mut client, (200, "")).await;
    running.remove(0).kill();
    wait_for_stable(&mut client, (503, "NO_INSTANCE")).await;
    // The gateway discovers a new instance without a restart.
    let again = deployment.instance("user-2").await;
    wait_for_stable(&mut client, (200, "")).await;
    again.shut_down().await;
    deployment.stop().await;
}
