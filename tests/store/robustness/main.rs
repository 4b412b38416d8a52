//! Faults on real processes.
//!
//! A run starts a cluster of one or three members with clients and watchers, and injects one or
//! several faults. Each fault must prove that it took effect. The history of all clients and
//! watchers is [validated](checker::validate). At the end all members must have the same state, and
//! must still have it after a restart.
//!
//! ```text
//! tests/run robustness                     the 25 runs of CI
//! tests/run robustness --runs 300       random runs
//! … --runs 300 --secure                                     with TLS on all ports, and passwords
//! … --runs 40 --mixed                                       some members run the previous release
//! … --runs 10 --target etcd-3.5.1 --fault powercut-slow-fsync --members 1
//! … --runs 1 --fault kill-leader --seed 7 --keep DIR       stores the logs of failed runs
//! … --fault upgrade                                         builds the previous release first
//! ```
//!
//! - [`plan`]: which faults each run injects; [`run`]: executes a run; [`summary`]: the table of
//!   results;
//! - [`fault`]: the faults; [`fault_record`]: their evidence;
//! - [`testbed`]: a cluster under load; [`process`]: its processes; [`load`]: its clients and
//!   watchers; [`users`]: its users, if the run is secure;
//! - [`machine`]: disks that lose power, virtual networks, modified system calls.
//!
//! The suite needs root and some programs, else it is skipped. Everything that a run creates on the
//! machine is removed when its value is dropped, also after a panic. The suite fails if something
//! is left.

#![allow(
    clippy::print_stdout,
    reason = "the table of results is the program's output"
)]

mod arguments;
mod fault;
mod fault_record;
mod load;
mod mix;
mod plan;
mod process;
mod run;
mod summary;
mod testbed;
mod users;

use std::{fs, iter, panic::resume_unwind, path::PathBuf, process::ExitCode, sync::Arc, thread};

use anyhow::{Result, bail};
use framework::machine;
use framework::{Suite, programs::target_dir, skip};
use parking_lot::Mutex;

use arguments::Arguments;
use run::{Plan, Report, RunResult};
use summary::Summary;

/// Runs that are executed at the same time. While one waits, the other can use the CPUs.
const CONCURRENT_RUNS: usize = 2;

/// Maximum length of printed evidence, in characters.
const EVIDENCE_SHOWN: usize = 400;

fn main() -> ExitCode {
    machine::remove_stale();
    let words: Vec<_> = std::env::args().skip(1).collect();
    let result = match Arguments::parse(&words) {
        Ok(Some(arguments)) => run_selected(&arguments),
        Ok(None) => return run_ci(),
        Err(error) => Err(error),
    };

    match result.and_then(|passed| check_leaks().map(|()| passed)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Executes the plans of CI, each as a test.
fn run_ci() -> ExitCode {
    let summary = Arc::new(Mutex::new(Summary::default()));
    let mut suite = Suite::with_threads(CONCURRENT_RUNS);
    for plan in plan::ci() {
        let summary = summary.clone();
        suite.add(plan.name(), move || test(&plan, &summary));
    }

    let exit_code = suite.run();
    println!("\n{}", summary.lock());
    match check_leaks() {
        Ok(()) => exit_code,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn test(plan: &Plan, summary: &Mutex<Summary>) -> Result<()> {
    if let Some(missing) = machine::missing() {
        return skip("robustness", &missing);
    }
    let keep = (!plan.loses_writes()).then(|| target_dir().join("robustness"));
    let report = run_until_valid(plan, keep)?;
    summary.lock().add(plan, &report);
    match (&report.result, plan.loses_writes()) {
        (RunResult::Passed, false) | (RunResult::Violation(_), true) => Ok(()),
        (RunResult::Passed, true) => bail!("no violation was found, although the disk lost writes"),
        (RunResult::Violation(why), false) => bail!("seed {}: {why}", plan.seed),
        (RunResult::Invalid(why), _) => bail!("seed {}: invalid twice: {why}", plan.seed),
    }
}

/// Executes a plan, and repeats it once if the run was invalid.
fn run_until_valid(plan: &Plan, keep: Option<PathBuf>) -> Result<Report> {
    let report = run::run(plan, keep.as_deref())?;
    let RunResult::Invalid(why) = &report.result else {
        return Ok(report);
    };
    eprintln!("{} was invalid and is repeated: {why}", plan.name());
    run::run(plan, keep.as_deref())
}

/// Executes the selected runs. Returns whether all had the expected result.
fn run_selected(arguments: &Arguments) -> Result<bool> {
    if let Some(missing) = machine::missing() {
        bail!("{missing}");
    }

    let (summary, numbers) = (
        Mutex::new(Summary::default()),
        Mutex::new(0..arguments.runs),
    );

    let commit = framework::commit()?;
    let work = || {
        let mut all_passed = true;
        for number in iter::from_fn(|| numbers.lock().next()) {
            let plan = plan::selected(arguments, number)?;
            let report = run_until_valid(&plan, arguments.keep.clone())?;
            let mut summary = summary.lock();
            all_passed &= print_result(&plan, &report);
            summary.add(&plan, &report);
        }
        anyhow::Ok(all_passed)
    };

    let results = thread::scope(|scope| {
        let workers = [(); CONCURRENT_RUNS].map(|()| scope.spawn(work));
        workers.map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
    });
    let summary = summary.into_inner();
    println!("\n{summary}");

    let all_passed = results
        .into_iter()
        .try_fold(true, |all, it| it.map(|it| all && it))?;
    if let Some(path) = &arguments.report {
        let seed = arguments.seed;
        let text =
            format!("# Runs with faults\n\nCommit {commit}, seeds from {seed}.\n\n{summary}");
        fs::write(framework::root().join(path), text)?;
    }
    Ok(all_passed)
}

/// Returns whether the run had the expected result.
fn print_result(plan: &Plan, report: &Report) -> bool {
    let (result, passed) = match &report.result {
        RunResult::Passed => ("passed".to_owned(), !plan.loses_writes()),
        RunResult::Violation(why) => (format!("VIOLATION: {why}"), plan.loses_writes()),
        RunResult::Invalid(why) => (format!("INVALID: {why}"), false),
    };

    println!(
        "{} seed {}: {} operations in {:.0?}, {result}",
        plan.name(),
        plan.seed,
        report.operations,
        report.took
    );

    for fault in &report.faults {
        let evidence: String = fault.evidence.chars().take(EVIDENCE_SHOWN).collect();
        println!("  {}: {evidence}", fault.name);
    }
    passed
}

/// Fails if a run left something on the machine.
fn check_leaks() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let leaked = runtime.block_on(machine::leaked());
    if leaked.is_empty() {
        return Ok(());
    }
    bail!("left on the machine:\n{}", leaked.join("\n"))
}
