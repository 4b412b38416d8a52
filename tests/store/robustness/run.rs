//! One run: starts a cluster under load, injects faults, compares the final states before and after
//! a restart, and validates the history.

use std::{
    collections::BTreeMap,
    fs,
    panic::resume_unwind,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Error, Result, anyhow, ensure};
use checker::{
    history::{FinalState, History, Pair},
    validate::{Verdict, by_revision, linearizable},
};
use framework::{Target, message, wait_until};
use tokio::{
    runtime,
    signal::unix::{SignalKind, signal},
    time::timeout,
};

use crate::{
    fault::Fault,
    fault_record::{ProvenFault, UnprovenFault},
    mix::Mix,
    testbed::{Isolation, Testbed},
    users,
};

/// A run lasts at least this long and has at least this many operations.
const LOAD_AT_LEAST: Duration = Duration::from_secs(10);
const OPERATIONS_MIN: u64 = 3_000;
/// A run with more operations of unknown outcome, in percent, is invalid.
const UNKNOWN_PERCENT_MAX: usize = 10;
/// Time limit of a run.
const RUN_TIMEOUT: Duration = Duration::from_secs(420);
/// Time limit until all members have the same revision after the last fault.
const QUIET_TIMEOUT: Duration = Duration::from_secs(60);

/// What a run does.
#[derive(Clone)]
pub(crate) struct Plan {
    /// The implementation.
    pub(crate) target: Target,
    /// The number of members.
    pub(crate) members: usize,
    /// The faults, which are injected one after another.
    pub(crate) faults: Vec<Fault>,
    /// Whether members use TLS on all ports, and clients use TLS and a password.
    pub(crate) secure: bool,
    /// The releases of the members, if some run the previous one.
    pub(crate) mix: Option<Mix>,
    /// The seed of all random choices.
    pub(crate) seed: u64,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub(crate) enum RunResult {
    /// No violation was found.
    Passed,
    /// A guarantee was violated; a description.
    Violation(String),
    /// The run proves nothing; the reason.
    Invalid(String),
}

/// A run that has ended.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// The result.
    pub(crate) result: RunResult,
    /// Faults that took effect, with evidence.
    pub(crate) faults: Vec<ProvenFault>,
    /// Number of checked operations.
    pub(crate) operations: usize,
    /// Number of operations with an unknown outcome.
    pub(crate) unknown: usize,
    /// Number of checked watch events.
    pub(crate) events: usize,
    /// The delay of each response with watch events.
    pub(crate) delays: Vec<Duration>,
    /// The time from the kill of a leader to the response of the first write that was sent after
    /// it.
    pub(crate) failovers: Vec<Duration>,
    /// Duration of the run.
    pub(crate) took: Duration,
}

impl Plan {
    /// The name of the test, as `catena_x3::kill-leader+defragment`.
    pub(crate) fn name(&self) -> String {
        let faults: Vec<_> = self.faults.iter().map(|fault| fault.name).collect();
        let secure = if self.secure { "_secure" } else { "" };
        let (target, members) = (self.target, self.members);
        format!("{target}_x{members}{secure}::{}", faults.join("+"))
    }

    /// The isolation that all faults of the plan need.
    pub(crate) fn isolation(&self) -> Isolation {
        let isolations = self.faults.iter().map(|fault| fault.isolation);
        isolations.max().unwrap_or(Isolation::None)
    }

    /// Whether this member starts with the previous release.
    pub(crate) fn is_previous_release(&self, index: usize) -> bool {
        self.faults.iter().any(|fault| fault.is_upgrade)
            || self.mix.is_some_and(|mix| index < mix.previous_members)
    }

    /// Whether acknowledged writes must be lost.
    pub(crate) fn loses_writes(&self) -> bool {
        self.faults.iter().any(|fault| fault.loses_writes)
    }
}

/// Runs a plan. Each run has a thread of its own, which may enter a network namespace. If the run
/// does not pass, its history is stored in `keep`.
pub(crate) fn run(plan: &Plan, keep: Option<&Path>) -> Result<Report> {
    thread::scope(|scope| {
        let thread = scope.spawn(|| {
            let runtime = runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let begin = Instant::now();
            let mut report = runtime.block_on(run_interruptible(plan, keep))?;
            report.took = begin.elapsed();
            Ok(report)
        });
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Runs a plan until it ends or the process is interrupted. In both cases everything that the run
/// created is removed.
async fn run_interruptible(plan: &Plan, keep: Option<&Path>) -> Result<Report> {
    tokio::select! {
        report = execute(plan, keep) => report,
        error = interruption() => Err(error),
    }
}

/// Waits for SIGINT or SIGTERM. After one has arrived, no further run starts.
async fn interruption() -> Error {
    static CAME: AtomicBool = AtomicBool::new(false);

    let signals = (
        signal(SignalKind::interrupt()),
        signal(SignalKind::terminate()),
    );
    if let (Ok(mut interrupt), Ok(mut terminate)) = signals
        && !CAME.load(Ordering::Acquire)
    {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }

    CAME.store(true, Ordering::Release);
    anyhow!("interrupted")
}

async fn execute(plan: &Plan, keep: Option<&Path>) -> Result<Report> {
    let mut testbed = Testbed::start(plan).await?;
    let ended = timeout(RUN_TIMEOUT, inject_faults(plan, &mut testbed)).await;
    let ended = ended
        .context("the run exceeded its time limit")
        .and_then(|ended| ended);

    let end_ns = testbed
        .ended_ns
        .unwrap_or_else(|| testbed.endpoints.now_ns());
    let history = testbed.recorder.history(end_ns);
    let report = report(&testbed, &history, ended);
    if let Some(dir) = keep.filter(|_| !matches!(report.result, RunResult::Passed)) {
        self::keep(plan, &testbed, &history, dir)?;
    }
    Ok(report)
}

async fn inject_faults(plan: &Plan, testbed: &mut Testbed) -> Result<()> {
    let begin = Instant::now();
    testbed
        .wait_for_operations(200)
        .await
        .context("before any fault")?;
    if let Some(mix) = plan.mix {
        testbed.move_leader(mix.leader).await?;
    }

    for fault in &plan.faults {
        let injected = (fault.inject)(testbed).await;
        injected.with_context(|| fault.name.to_owned())?;
        let continued = testbed.wait_for_operations(100).await;
        continued.with_context(|| format!("after {}", fault.name))?;
    }

    let enough = async || {
        let enough = begin.elapsed() >= LOAD_AT_LEAST && testbed.load.done() >= OPERATIONS_MIN;
        enough.then_some(())
    };
    wait_until("enough operations", RUN_TIMEOUT, enough).await?;
    testbed.load.stop_clients().await?;
    let (revision, before) = wait_for_final_states(testbed).await?;

    // The history ends here. Leases that expire later are not part of it.
    testbed.ended_ns = Some(testbed.endpoints.now_ns());
    testbed.load.stop_watchers(revision).await?;
    for state in &before {
        testbed.recorder.final_state(state.clone());
    }

    check_restart(testbed, &before).await?;
    match &testbed.cluster.setup.security {
        Some(security) => users::check_access(&testbed.cluster, security).await,
        None => Ok(()),
    }
}

/// Starts all members and waits until they have the same revision, which is returned.
async fn wait_for_equal_revisions(testbed: &mut Testbed) -> Result<i64> {
    testbed.start_stopped().await?;
    wait_until(
        "all members have the same revision",
        QUIET_TIMEOUT,
        async || {
            let mut seen = Vec::new();
            for index in 0..testbed.size() {
                let client = &testbed.endpoint(index).ok()?.client;
                let linearizable = client.revision().await.ok()?;
                let own = client.status().await.ok()?.header.unwrap_or_default();
                seen.extend([linearizable, own.revision]);
            }
            let same = seen.windows(2).all(|pair| pair[0] == pair[1]);
            seen.first().copied().filter(|_| same)
        },
    )
    .await
}

/// Waits until all members have the same final state, read while they had the same revision: leases
/// can still expire after the last client has stopped. Returns the revision and the state of each
/// member.
async fn wait_for_final_states(testbed: &mut Testbed) -> Result<(i64, Vec<FinalState>)> {
    let begin = Instant::now();
    loop {
        let revision = wait_for_equal_revisions(testbed).await?;
        let states = final_states(testbed).await?;
        // No witness has received a later revision, and none records one from here on.
        let is_last = testbed.endpoints.last_witnessed() <= revision;
        if is_last && states.iter().all(|last| last.revision == revision) {
            return Ok((revision, states));
        }
        ensure!(
            begin.elapsed() < QUIET_TIMEOUT,
            "the states of the members still change"
        );
    }
}

/// Reads the state of each member from the member itself.
async fn final_states(testbed: &Testbed) -> Result<Vec<FinalState>> {
    let mut states = Vec::new();
    for index in 0..testbed.size() {
        let endpoint = testbed.endpoint(index)?;
        let mut everything = message::range("\0", "\0");
        everything.serializable = true;

        let range = endpoint.client.range(everything).await?;
        let header = range.header.unwrap_or_default();
        let hash = endpoint.client.hash_kv(header.revision).await?;
        states.push(FinalState {
            endpoint: endpoint.endpoint.clone(),
            member: header.member_id,
            revision: header.revision,
            compact_revision: hash.compact_revision,
            hash: hash.hash,
            hash_revision: hash.hash_revision,
            kvs: range.kvs.iter().map(Pair::from).collect(),
        });
    }
    Ok(states)
}

/// Kills and restarts all members, and checks that their state is the same, except for leases that
/// have expired since.
async fn check_restart(testbed: &mut Testbed, before: &[FinalState]) -> Result<()> {
    for index in 0..testbed.size() {
        testbed.kill(index).await?;
    }

    let at = wait_for_equal_revisions(testbed)
        .await
        .context("after a restart of all")?;
    let had = before.first().context("there is a member")?;
    let leased: BTreeMap<_, _> = had
        .kvs
        .iter()
        .map(|kv| (kv.key.clone(), kv.lease))
        .collect();

    for last in final_states(testbed).await? {
        ensure!(
            last.revision >= had.revision,
            "after a restart of all, {} is at revision {}; it was at {}",
            last.endpoint,
            last.revision,
            had.revision
        );
        ensure!(
            last.revision >= at,
            "{} went back from revision {at} to {}",
            last.endpoint,
            last.revision
        );

        let lost: Vec<_> = had
            .kvs
            .iter()
            .filter(|kv| !last.kvs.contains(kv))
            .filter(|kv| last.revision == had.revision || leased[&kv.key] == 0)
            .collect();
        ensure!(
            lost.is_empty(),
            "after a restart of all, {} has lost {lost:?}",
            last.endpoint
        );
    }
    Ok(())
}

fn report(testbed: &Testbed, history: &History, ended: Result<()>) -> Report {
    let revisions = by_revision(history);
    let search = linearizable(history);
    let unknown = history.operations().filter(|op| op.is_unknown()).count();
    let operations = history.operations().count();
    Report {
        result: result(ended, [&revisions, &search], operations, unknown),
        faults: testbed.proven_faults.clone(),
        operations,
        unknown,
        events: revisions.events,
        delays: revisions
            .delays_ns
            .iter()
            .copied()
            .map(Duration::from_nanos)
            .collect(),
        failovers: failovers(testbed, history),
        took: Duration::ZERO,
    }
}

fn result(
    ended: Result<()>,
    verdicts: [&Verdict; 2],
    operations: usize,
    unknown: usize,
) -> RunResult {
    let violations: Vec<_> = verdicts
        .iter()
        .filter(|verdict| !verdict.violations.is_empty())
        .map(ToString::to_string)
        .collect();
    if !violations.is_empty() {
        return RunResult::Violation(violations.join("\n"));
    }

    match ended {
        Err(error) if error.is::<UnprovenFault>() => {
            return RunResult::Invalid(format!("{error:#}"));
        }
        // A member did not start again, clients were not served, or data was missing after a
        // restart.
        Err(error) => return RunResult::Violation(format!("{error:#}")),
        Ok(()) => {}
    }

    if let Some(verdict) = verdicts.iter().find(|verdict| !verdict.passed()) {
        return RunResult::Invalid(verdict.to_string());
    }
    if unknown * 100 > operations * UNKNOWN_PERCENT_MAX {
        return RunResult::Invalid(format!("{unknown} of {operations} outcomes are unknown"));
    }
    RunResult::Passed
}

fn failovers(testbed: &Testbed, history: &History) -> Vec<Duration> {
    let first_after = |killed: &u64| {
        let writes = history
            .operations()
            .filter(|op| op.call_ns >= *killed && op.args.can_write() && op.response().is_some());
        let first = writes.filter_map(|op| op.return_ns).min()?;
        Some(Duration::from_nanos(first.saturating_sub(*killed)))
    };
    testbed
        .leader_killed_ns
        .iter()
        .filter_map(first_after)
        .collect()
}

/// Stores the history of a run and the logs of its members.
fn keep(plan: &Plan, testbed: &Testbed, history: &History, dir: &Path) -> Result<()> {
    let dir = dir.join(format!("{}-{}", plan.name().replace("::", "-"), plan.seed));
    fs::create_dir_all(&dir)?;
    history.write_to(&dir.join("history.jsonl"))?;
    for member in &testbed.cluster.members {
        fs::write(dir.join(format!("{}.log", member.name)), member.log())?;
    }
    eprintln!("stored in {}", dir.display());
    Ok(())
}
