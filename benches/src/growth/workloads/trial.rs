//! [`Trial`]: one workload on one system.

use std::{fmt, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use futures_util::future::try_join_all;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    client::Client,
    clients::{Gateway, LeaseHolder, Watcher, bystander, lists, locks, writer},
    data, event,
    members::{Members, Usage},
    plan::Plan,
    state::{Failures, State},
    stress,
};
use crate::{
    growth::{allow_connections, mib, millis},
    rounds::Contender,
};

const SETUP_TIMEOUT: Duration = Duration::from_secs(180);
/// Time for the members to finish writing the loaded data.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// A client fails if it has not finished this long after the start of the measurement.
const DEADLINE: Duration = Duration::from_secs(30);
/// Lease holders need a last renewal after the other clients have finished.
const HOLDER_DEADLINE: Duration = Duration::from_secs(35);
/// Enough for all clients while they reconnect.
const CONNECTIONS_MAX: usize = 1000;

/// The results of a workload on one system.
#[derive(Clone, Debug)]
pub(crate) struct Trial {
    pub(super) usage: Usage,
    pub(super) bystander_p99: Duration,
    pub(super) failures: Failures,
    /// The time until the last client finished.
    pub(super) duration: Duration,
}

impl Trial {
    /// Runs a workload on a new cluster. `gateway` is the program that runs the gateway.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(plan: Plan, contender: &Contender, gateway: &Path) -> Result<Self> {
        allow_connections(CONNECTIONS_MAX)?;
        let mut members = Members::start(contender).await?;
        let state = Arc::new(State::new(plan, members.endpoints()?));

        let mut tasks = Tasks::new(&state);
        timeout(SETUP_TIMEOUT, tasks.set_up(&members, gateway))
            .await
            .context("the setup timed out")??;
        let bystander = bystander::spawn(state.clone());
        eprintln!("  {} … {}", contender.system.title(), members.servers());

        let start = Instant::now();
        state.start.set(start)?;
        members.start_measurement()?;

        let operator = Client::new(&state, "event", 0);
        let event = event::run(&operator, &mut members);
        operator.check(with_deadline(&state, DEADLINE, event).await);

        tasks.clients.join_all().await;
        state.finished.set(())?;
        tasks.lease_holders.join_all().await;
        let latencies = bystander.await??;
        operator.check(stress::after_clients(&state, &members.cluster).await);

        let failures = state.failures().clone();
        Ok(Self {
            duration: start.elapsed(),
            usage: members.finish()?,
            bystander_p99: latencies.quantile(0.99),
            failures,
        })
    }

    pub(super) fn failure_count(&self) -> usize {
        self.failures.values().map(|failure| failure.count).sum()
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.2} s of CPU time in {:.1} s, {:.0} MiB, p99 {:.1} ms",
            self.usage.cpu.as_secs_f64(),
            self.duration.as_secs_f64(),
            mib(self.usage.peak_bytes),
            millis(self.bystander_p99),
        )?;
        for (kind, failure) in &self.failures {
            write!(
                f,
                "; {kind}: {} failed (`{}`)",
                failure.count, failure.first_error
            )?;
        }
        Ok(())
    }
}

/// The running clients.
struct Tasks {
    state: Arc<State>,
    clients: JoinSet<()>,
    lease_holders: JoinSet<()>,
}

impl Tasks {
    fn new(state: &Arc<State>) -> Self {
        Self {
            state: state.clone(),
            clients: JoinSet::new(),
            lease_holders: JoinSet::new(),
        }
    }

    /// Loads the data, and starts the clients.
    async fn set_up(&mut self, members: &Members, gateway: &Path) -> Result<()> {
        let loader = Client::new(&self.state, "load", 0);
        data::load_keys(&loader).await?;

        // Watches begin before the history, as those of a program that has run for a long time.
        self.start_watchers().await?;
        if self.state.plan.clients.has_gateway {
            let client = Client::new(&self.state, "gateway", 0);
            let gateway = Gateway::start(client, gateway, &members.cluster.endpoints()).await?;
            self.spawn("gateway", gateway.run());
        }
        data::load_history(&loader).await?;

        self.start_lease_holders().await?;
        self.start_requests();
        sleep(SETTLE_TIME).await;
        Ok(())
    }

    async fn start_watchers(&mut self) -> Result<()> {
        let counts = self.state.plan.clients;
        let quiet = self.connect("quiet watch", counts.quiet_watchers);
        let wide = self.connect("wide watch", counts.wide_watchers);
        let slow = self
            .connect("slow watch", counts.slow_watchers)
            .map(Client::slow);

        let watchers = quiet
            .map(Watcher::quiet)
            .chain(wide.chain(slow).map(Watcher::wide));
        for watcher in try_join_all(watchers.map(Watcher::start)).await? {
            self.spawn(watcher.kind(), watcher.run());
        }
        Ok(())
    }

    async fn start_lease_holders(&mut self) -> Result<()> {
        const KIND: &str = "renewal";

        let clients = self.connect(KIND, self.state.plan.clients.lease_holders);
        for holder in try_join_all(clients.map(LeaseHolder::register)).await? {
            let task = supervise(self.state.clone(), KIND, HOLDER_DEADLINE, holder.run());
            self.lease_holders.spawn(task);
        }
        Ok(())
    }

    /// Starts the clients that wait for the start of the measurement.
    fn start_requests(&mut self) {
        let counts = self.state.plan.clients;
        for client in self.connect("write", 1) {
            self.spawn(client.kind, writer::run(client));
        }
        for client in self.connect("unpaged list", counts.unpaged_listers) {
            self.spawn(client.kind, lists::unpaged(client));
        }
        for client in self.connect("paged list", counts.paged_listers) {
            self.spawn(client.kind, lists::paged(client));
        }
        for client in self.connect("slow list", counts.slow_listers) {
            self.spawn(client.kind, lists::slow(client.slow()));
        }
        for client in self.connect("count", counts.counters) {
            self.spawn(client.kind, lists::count(client));
        }
        for client in self.connect("lock", counts.lockers) {
            self.spawn(client.kind, locks::run(client));
        }
    }

    fn connect(&self, kind: &'static str, count: usize) -> impl Iterator<Item = Client> + use<> {
        let state = self.state.clone();
        (0..count).map(move |index| Client::new(&state, kind, index))
    }

    fn spawn(
        &mut self,
        kind: &'static str,
        work: impl Future<Output = Result<()>> + Send + 'static,
    ) {
        self.clients
            .spawn(supervise(self.state.clone(), kind, DEADLINE, work));
    }
}

/// Counts a failure if a client ends with an error, or misses its deadline.
async fn supervise(
    state: Arc<State>,
    kind: &'static str,
    deadline: Duration,
    work: impl Future<Output = Result<()>>,
) {
    if let Err(error) = with_deadline(&state, deadline, work).await {
        state.record_failure(kind, error);
    }
}

async fn with_deadline(
    state: &State,
    deadline: Duration,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    tokio::select! {
        result = work => result,
        () = state.reach(deadline) => bail!("not finished after {deadline:?}"),
    }
}
