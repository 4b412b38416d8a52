//! Runs a test with many seeds in parallel, one thread per seed.
//!
//! For a failed seed, the last events and the command to repeat it are printed. A seed that hangs
//! also fails. There are four ways to hang: virtual time passes but the run does not end
//! ([`RUN_TIME_MAX`]); tasks wake each other and time hardly passes ([`STEPS_MAX`], and the
//! executor's own limit at a single instant); all tasks wait for each other (detected by the
//! executor); or a task never yields, which only another thread can detect ([`STALL_MAX`]).

use std::{
    cell::{Cell, RefCell},
    panic::{self, AssertUnwindSafe},
    process::{self, Command},
    sync::{
        Arc, Once,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use futures_util::future;
use openraft_rt::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;

use super::{
    arguments::options,
    coverage::{self, Coverage},
    now,
    rng::SimRng,
    sleep,
    trace::{self, Retention, Trace},
};

/// One in this many of the default seeds runs twice, to check that the simulation is deterministic.
const REPEATED_ONCE_IN: u64 = 10;

/// After this many failures, no further seed starts.
const FAILURES_MAX: usize = 3;

/// Progress is printed after this many seeds.
const PROGRESS_INTERVAL: u64 = 50;

/// Interval at which a run checks whether one of its tasks has panicked.
const PANIC_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Maximum virtual time of a run. Every wait in a test has its own limit, and their sum is less
/// than half of this.
const RUN_TIME_MAX: Duration = Duration::from_secs(1200);

/// Maximum steps of a run. A step is a wait or a traced event.
pub(crate) const STEPS_MAX: u64 = 20_000_000;

/// Maximum real time without a step. A search by the checker may take seconds.
const STALL_MAX: Duration = Duration::from_secs(600);

/// Interval of the check for runs without steps.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Sets the name of the test that this thread runs. It is printed with failed seeds.
pub(crate) fn set_test_name(name: &'static str) {
    TEST.set(name);
}

/// Whether `tests/run` has started the simulation. The framework of the other suites also tells this,
/// but with it, each choice of optional features would compile the simulation again.
pub(crate) fn is_extended() -> bool {
    std::env::var_os("TESTS_EXTENDED").is_some()
}

/// The number of seeds for a simulation of whole clusters: `all` under `tests/run`, and one under
/// `cargo test`.
pub(crate) fn cluster_seeds(all: u64) -> u64 {
    if is_extended() { all } else { 1 }
}

/// Runs `scenario` with `count` seeds.
pub(crate) fn with_seeds<F: Future<Output = ()>>(
    count: u64,
    scenario: impl Fn(SimRng) -> F + Sync,
) {
    SeedRun::new(count).run(&scenario);
}

/// Like [`with_seeds`], but runs every tenth seed up to `count` twice, and fails if one of the
/// `expected` events never happened. Events are not checked if fewer than `count` seeds run.
pub(crate) fn with_seeds_and_coverage<F: Future<Output = ()>>(
    count: u64,
    expected: &[coverage::Event],
    scenario: impl Fn(SimRng) -> F + Sync,
) {
    let mut seed_run = SeedRun::new(cluster_seeds(count));
    seed_run.repeated_up_to = count;
    let complete = seed_run.end - seed_run.next.load(Ordering::Relaxed) >= count;
    seed_run.run(&scenario);
    let coverage = seed_run.coverage.into_inner();
    println!("{coverage}");
    let missing = coverage.missing(expected);
    assert!(
        !complete || missing.is_empty(),
        "never happened: {missing:?}"
    );
}

/// The seeds of one test.
struct SeedRun {
    test: &'static str,
    next: AtomicU64,
    end: u64,
    repeated_up_to: u64,
    done: AtomicU64,
    failed: Mutex<Vec<u64>>,
    coverage: Mutex<Coverage>,
}

impl SeedRun {
    fn new(count: u64) -> Self {
        let options = options();
        Self {
            test: TEST.get(),
            next: AtomicU64::new(options.from),
            end: options.from + options.seeds.unwrap_or(count),
            repeated_up_to: 0,
            done: AtomicU64::new(0),
            failed: Mutex::default(),
            coverage: Mutex::default(),
        }
    }

    /// Runs all seeds. Panics if one failed.
    fn run<F: Future<Output = ()>>(&self, scenario: &(impl Fn(SimRng) -> F + Sync)) {
        record_panics();
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let seeds = self.end - self.next.load(Ordering::Relaxed);
        // The printed traces must not be mixed.
        let threads = match options().trace {
            true => 1,
            false => threads.min(seeds as usize),
        };

        let over = AtomicBool::new(false);
        thread::scope(|scope| {
            let workers = (0..threads).map(|_| {
                let steps = Arc::<Steps>::default();
                let taken = steps.clone();
                let worker = scope.spawn(move || {
                    STEPS.set(taken);
                    while self.run_next(scenario) {}
                });
                (worker, steps)
            });

            let (workers, steps): (Vec<_>, Vec<_>) = workers.unzip();
            let over = &over;
            let monitor = scope.spawn(move || self.watch_for_stalls(&steps, over));

            for worker in workers {
                worker.join().expect("a run catches its panics");
            }
            over.store(true, Ordering::Relaxed);
            monitor.thread().unpark();
        });

        let failed = self.failed.lock();
        assert!(failed.is_empty(), "seeds that failed: {failed:?}");
    }

    /// Runs the next seed. Returns false if none is left.
    fn run_next<F: Future<Output = ()>>(&self, scenario: &impl Fn(SimRng) -> F) -> bool {
        let seed = self.next.fetch_add(1, Ordering::Relaxed);
        if seed >= self.end || self.failed.lock().len() >= FAILURES_MAX {
            return false;
        }

        let by_rule = seed <= self.repeated_up_to && seed.is_multiple_of(REPEATED_ONCE_IN);
        let twice = by_rule || options().twice;
        let retention = match twice {
            _ if options().trace => Retention::Print,
            true => Retention::All,
            false => Retention::Nothing,
        };

        let first = run(scenario, seed, retention);
        let mut failure = first.failure();
        if retention == Retention::Nothing && failure.is_some() {
            let traced = run(scenario, seed, Retention::Last).failure();
            failure = traced.or_else(|| Some("only the first of two runs failed\n".to_owned()));
        }
        if twice && failure.is_none() {
            let second = run(scenario, seed, Retention::All);
            failure = first.trace.difference(&second.trace).or(second.failure());
        }

        if let Some(failure) = failure {
            self.report(seed, &failure);
        }
        self.coverage.lock().add(&first.coverage);

        let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
        if done.is_multiple_of(PROGRESS_INTERVAL) {
            println!("{}: {done} seeds are done", self.test);
        }
        true
    }

    fn report(&self, seed: u64, failure: &str) {
        self.failed.lock().push(seed);
        eprintln!(
            "{failure}seed {seed} failed at commit {commit}; again:\n  cargo test --test simulation -- {test} --seed {seed} --trace",
            commit = commit(),
            test = self.test
        );
    }

    /// Exits the process if a run makes no step for too long, because its thread cannot be stopped.
    fn watch_for_stalls(&self, workers: &[Arc<Steps>], over: &AtomicBool) {
        let mut last: Vec<_> = workers.iter().map(|_| ((0, 0), Instant::now())).collect();
        while !over.load(Ordering::Relaxed) {
            thread::park_timeout(STALL_CHECK_INTERVAL);
            for (steps, (before, since)) in workers.iter().zip(&mut last) {
                let now = steps.now();
                if now != *before {
                    (*before, *since) = (now, Instant::now());
                } else if now.0 != 0 && since.elapsed() > STALL_MAX {
                    let seed = now.0 - 1;
                    self.report(seed, &format!("the run hangs: no step in {STALL_MAX:?}\n"));
                    process::exit(1);
                }
            }
        }
    }
}

/// The progress of the run in one thread.
#[derive(Default)]
pub(crate) struct Steps {
    /// The seed plus one; 0 if none is running.
    seed: AtomicU64,
    pub(crate) taken: AtomicU64,
}

impl Steps {
    fn begin(&self, seed: u64) {
        self.taken.store(0, Ordering::Relaxed);
        self.seed.store(seed + 1, Ordering::Relaxed);
    }

    fn end(&self) {
        self.seed.store(0, Ordering::Relaxed);
    }

    fn now(&self) -> (u64, u64) {
        let [seed, taken] = [&self.seed, &self.taken].map(|part| part.load(Ordering::Relaxed));
        (seed, taken)
    }
}

/// Counts a step of the current run. Panics if there were too many, which ends endless loops.
pub(crate) fn count_step() {
    let taken = STEPS.with_borrow(|steps| steps.taken.fetch_add(1, Ordering::Relaxed));
    // A run that has already failed may make further steps while it is dropped.
    if taken >= STEPS_MAX && !PANICKED.get() {
        panic!("the run hangs: it has not ended after {taken} steps");
    }
}

/// The current commit, for the failure message.
fn commit() -> String {
    let git = Command::new("git")
        .args(["rev-parse", "--short=12", "HEAD"])
        .output();
    match git {
        Ok(output) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).trim().to_owned()
        }
        Ok(_) | Err(_) => "unknown".to_owned(),
    }
}

/// The result of one run.
pub(crate) struct RunRecord {
    panicked: bool,
    pub(crate) trace: Trace,
    coverage: Coverage,
}

impl RunRecord {
    pub(crate) fn failure(&self) -> Option<String> {
        let last = || self.trace.last().map(|line| format!("  {line}\n"));
        let end = || {
            format!(
                "  {} events, hash {:016x}\n",
                self.trace.count(),
                self.trace.hash()
            )
        };
        self.panicked.then(|| last().chain([end()]).collect())
    }
}

pub(crate) fn run<F: Future<Output = ()>>(
    scenario: &impl Fn(SimRng) -> F,
    seed: u64,
    retention: Retention,
) -> RunRecord {
    coverage::take();
    trace::begin(retention);
    RUNNING.set(Some(seed));
    PANICKED.set(false);
    STEPS.with_borrow(|steps| steps.begin(seed));

    let ended = panic::catch_unwind(AssertUnwindSafe(|| {
        let mut runtime = SimRuntime::with_seed(seed);
        runtime.block_on(run_limited(scenario(SimRng::new(seed))));
    }));
    STEPS.with_borrow(|steps| steps.end());
    RUNNING.set(None);
    RunRecord {
        panicked: PANICKED.take() || ended.is_err(),
        trace: trace::end(),
        coverage: coverage::take(),
    }
}

/// Runs `scenario` until it ends, one of its tasks panics, or the time limit is exceeded.
async fn run_limited(scenario: impl Future<Output = ()>) {
    let scenario = std::pin::pin!(scenario);
    let panicked = std::pin::pin!(async {
        while !PANICKED.get() {
            sleep(PANIC_CHECK_INTERVAL).await;
            let lasts = now();
            assert!(
                lasts < RUN_TIME_MAX,
                "the run hangs: it has not ended after {lasts:?}"
            );
        }
    });
    // The result does not matter: a panic was recorded separately.
    let _ended = future::select(scenario, panicked).await;
}

thread_local! {
    /// The test that this thread runs.
    static TEST: Cell<&'static str> = const { Cell::new("") };
    /// Whether a task has panicked. A panic reaches only callers that join the task, and
    /// openraft does not join its tasks.
    static PANICKED: Cell<bool> = const { Cell::new(false) };
    /// The seed running in this thread.
    static RUNNING: Cell<Option<u64>> = const { Cell::new(None) };
    /// The steps of that seed.
    pub(crate) static STEPS: RefCell<Arc<Steps>> = RefCell::default();
}

pub(crate) fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if let Some(seed) = RUNNING.get() {
                PANICKED.set(true);
                eprintln!("seed {seed}:");
            }
            before(panic);
        }));
    });
}
