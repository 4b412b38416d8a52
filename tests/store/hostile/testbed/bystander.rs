//! A client that is not part of the attack and must not notice it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use catena_api::errors;
use framework::{Client, Cluster, wait_until};
use tokio::{task::JoinHandle, time::timeout};

/// Time limit for one round, a put and a get. They take milliseconds; the limit detects a hang,
/// even on a slow and busy machine.
const ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// Rounds that must succeed to show that the client is being served.
const ROUNDS: u64 = 5;

/// Pause between rounds, so that the client adds no noticeable load.
const PAUSE: Duration = Duration::from_millis(5);

/// A client that puts and gets a key until it is stopped. "Too many requests" is retried; any other
/// error ends it.
pub(crate) struct Bystander {
    rounds: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
    task: JoinHandle<Result<()>>,
}

impl Bystander {
    /// Starts a client of the attacked member.
    pub(crate) fn start(cluster: &Cluster) -> Self {
        let endpoint = cluster.members[0].endpoint();
        let (rounds, stopped) = (
            Arc::new(AtomicU64::new(0)),
            Arc::new(AtomicBool::new(false)),
        );
        let task = tokio::spawn(run_rounds(endpoint, rounds.clone(), stopped.clone()));
        Self {
            rounds,
            stopped,
            task,
        }
    }

    /// Waits until [`ROUNDS`] more rounds have succeeded. Returns the error that the client got, if
    /// any.
    pub(crate) async fn check_service(&mut self, when: &str) -> Result<()> {
        let wanted = self.rounds.load(Ordering::Relaxed) + ROUNDS;
        let what = format!("another client is served {when}");
        wait_until(&what, ROUND_TIMEOUT, async || {
            let enough = self.rounds.load(Ordering::Relaxed) >= wanted;
            (enough || self.task.is_finished()).then_some(())
        })
        .await?;
        if self.task.is_finished() {
            (&mut self.task)
                .await?
                .with_context(|| format!("another client got an error {when}"))?;
            bail!("another client ended {when}");
        }
        Ok(())
    }

    /// Stops the client; returns the error that it got, if any.
    pub(crate) async fn stop(self) -> Result<()> {
        self.stopped.store(true, Ordering::Relaxed);
        self.task.await?.context("another client")
    }
}

async fn run_rounds(
    endpoint: String,
    rounds: Arc<AtomicU64>,
    stopped: Arc<AtomicBool>,
) -> Result<()> {
    let client = Client::new(&endpoint)?;
    while !stopped.load(Ordering::Relaxed) {
        let round = rounds.load(Ordering::Relaxed).to_string();
        let ended = timeout(ROUND_TIMEOUT, async {
            client.put("bystander", round.clone()).await?;
            client.get("bystander").await
        });
        match ended.await.context("a put and a get hang") {
            Ok(Ok(got)) => {
                ensure!(got.kvs.len() == 1 && got.kvs[0].value() == round);
                rounds.fetch_add(1, Ordering::Relaxed);
            }
            // The next round retries the request. [`Bystander::check_service`] checks that it
            // succeeds eventually.
            Ok(Err(status)) if status.message() == errors::TOO_MANY_REQUESTS.text => {}
            Ok(Err(status)) => bail!("{status}"),
            Err(error) => return Err(error),
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
