//! The context that cases get, and the checks around each case.

use std::{cell::Cell, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use framework::{
    Client, Cluster, Member, Setup, Target, programs::MissingProgram, wait_until, with_time_limit,
};
use futures_util::future::LocalBoxFuture;
use tokio::runtime;

use super::{bystander::Bystander, memory};

/// Time limit of one case. The slowest takes a tenth of it on an idle machine.
const TIME_LIMIT: Duration = Duration::from_secs(150);

/// Time limit for an expected log line.
const LOG_TIMEOUT: Duration = Duration::from_secs(20);

/// Default limit for memory growth: 4 MB of receive window and 1 MB of send buffer for each of
/// several connections, a few kilobytes for each of a thousand streams, and memory that the
/// allocator retains.
pub(crate) const GROWTH_MIB: u64 = 128;

/// A test case. It gets a new cluster, with a single member unless it asks for more.
pub(crate) type Case = framework::Case<Run>;
type Run = for<'a> fn(&'a Testbed) -> LocalBoxFuture<'a, Result<()>>;

/// The cluster of a case. The first member is attacked.
pub(crate) struct Testbed {
    /// The cluster.
    pub(crate) cluster: Cluster,
    growth_mib: Cell<u64>,
}

impl Testbed {
    /// The attacked member.
    pub(crate) fn member(&self) -> &Member {
        &self.cluster.members[0]
    }

    /// `host:port` of the attacked member's client URL.
    pub(crate) fn address(&self) -> String {
        self.member().address()
    }

    /// `host:port` of the attacked member's peer URL.
    pub(crate) fn peer_address(&self) -> String {
        self.member().peer_url().replace("http://", "")
    }

    /// A client of the attacked member, on a connection of its own.
    pub(crate) fn client(&self) -> Result<Client> {
        self.member().client()
    }

    /// Sets the limit for the growth of the attacked member's memory, which is otherwise
    /// [`GROWTH_MIB`]. Callers explain their value.
    pub(crate) fn limit_growth(&self, mib: u64) {
        self.growth_mib.set(mib);
    }

    /// Waits until the attacked member has logged `text`.
    pub(crate) async fn wait_for_log(&self, text: &str) -> Result<()> {
        wait_until(&format!("{text:?} is logged"), LOG_TIMEOUT, async || {
            self.member().log().contains(text).then_some(())
        })
        .await
    }
}

/// Runs a case on a new cluster.
pub(crate) fn run(case: &Case) -> Result<()> {
    // Two threads, so that a busy attack does not starve the bystander.
    let runtime = runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let result = runtime.block_on(async {
        let setup = Setup::new(Target::Catena, case.members.unwrap_or(1));
        let cluster = Cluster::start(setup.flags(case.flags.unwrap_or_default())).await?;
        let mut testbed = Testbed {
            cluster,
            growth_mib: Cell::new(GROWTH_MIB),
        };
        let result = attack(case, &mut testbed).await;
        if result
            .as_ref()
            .is_err_and(|error| !error.is::<MissingProgram>())
        {
            testbed.cluster.print_logs();
        }
        result
    });

    // Ends connections that the attack left open, without waiting for them.
    runtime.shutdown_background();
    result
}

/// Runs the attack and checks the processes, the memory and the bystander.
async fn attack(case: &Case, testbed: &mut Testbed) -> Result<()> {
    let pid = testbed
        .member()
        .pid()
        .context("the member is not running")?;
    let mut bystander = Bystander::start(&testbed.cluster);
    bystander.check_service("before the attack").await?;

    let before = memory::resident_kib(pid)?;
    memory::reset_peak(pid);
    with_time_limit(TIME_LIMIT, (case.run)(testbed)).await?;
    bystander.check_service("after the attack").await?;
    bystander.stop().await?;

    for member in &mut testbed.cluster.members {
        if let Some(end) = member.exited() {
            bail!("{} exited: {end}", member.name);
        }
    }

    let peak = memory::peak_kib(pid)?;
    let (growth, limit) = (peak.saturating_sub(before) / 1024, testbed.growth_mib.get());
    println!(
        "{}: memory grew by {growth} MiB (limit {limit} MiB)",
        case.name()
    );
    ensure!(
        growth <= limit,
        "the member's memory grew by {growth} MiB, from {before} to {peak} KiB; the limit is {limit} MiB"
    );
    Ok(())
}
