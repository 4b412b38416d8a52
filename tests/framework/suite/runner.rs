//! The list of a suite's tests, run by [`libtest_mimic`].

use std::{
    env,
    fs::File,
    io::Write,
    mem,
    pin::pin,
    process::ExitCode,
    sync::{Arc, RwLock},
    thread::available_parallelism,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use libtest_mimic::{Arguments, Trial};
use tokio::time::timeout;

use super::{Case, Pool, skip};
use crate::programs::{MissingProgram, install_time};

/// Locked by each running test: for writing by a test that runs alone, otherwise for reading.
static MACHINE: RwLock<()> = RwLock::new(());

/// The tests of a suite, in the order in which they start. Takes the arguments of Rust's own test
/// harness.
#[derive(Debug)]
pub struct Suite {
    arguments: Arguments,
    tests: Vec<Trial>,
}

impl Suite {
    /// A suite without tests, with the arguments of this process. It runs one test more at a time than
    /// there are processors, since most tests wait for processes and timers.
    pub fn from_args() -> Self {
        let processors = available_parallelism().map_or(1, usize::from);
        Self::with_threads(processors + 1)
    }

    /// A suite that runs this many tests at a time, unless `--test-threads` is given.
    pub fn with_threads(threads: usize) -> Self {
        let mut arguments = Arguments::from_args();
        arguments.test_threads.get_or_insert(threads);
        Self {
            arguments,
            tests: Vec::new(),
        }
    }

    /// Adds a test. If it fails with [`MissingProgram`], it is skipped; see [`skip`].
    pub fn add(&mut self, name: String, test: impl FnOnce() -> Result<()> + Send + 'static) {
        self.add_test(name, false, test);
    }

    /// Adds a test that needs the whole machine, such as one that measures throughput. No other test
    /// runs at the same time.
    pub fn add_alone(&mut self, name: String, test: impl FnOnce() -> Result<()> + Send + 'static) {
        self.add_test(name, true, test);
    }

    fn add_test(
        &mut self,
        name: String,
        is_alone: bool,
        test: impl FnOnce() -> Result<()> + Send + 'static,
    ) {
        let run = {
            let name = name.clone();
            move || {
                let _alone = is_alone.then(|| MACHINE.write());
                let _shared = (!is_alone).then(|| MACHINE.read());
                let start = Instant::now();
                let result = test();
                record_duration(&name, start.elapsed());
                match result {
                    Ok(()) => Ok(()),
                    Err(error) => match error.downcast_ref::<MissingProgram>() {
                        Some(missing) => skip(&name, missing),
                        None => Err(error),
                    },
                }
            }
        };

        let run = move || run().map_err(|error| format!("{error:#}").into());
        self.tests.push(Trial::test(name, run));
    }

    /// Adds a test for each case and each pool that the case can run on, named
    /// `<target>_x<members>::<module>::<fact>`.
    pub fn add_cases<F: Copy + Send + 'static>(
        &mut self,
        pools: &[Arc<Pool>],
        cases: &[Case<F>],
        run: fn(&Case<F>, &Pool) -> Result<()>,
    ) {
        for case in cases {
            for pool in pools.iter().filter(|pool| case.runs_on(pool)) {
                let (case, pool) = (*case, pool.clone());
                let name = format!("{pool}::{}", case.name());
                self.add(name, move || run(&case, &pool));
            }
        }
    }

    /// Runs the tests that the arguments select and prints the results.
    pub fn run(self) -> ExitCode {
        libtest_mimic::run(&self.arguments, self.tests).exit_code()
    }
}

/// Appends the duration of a test to the file `CATENA_TEST_TIMES`, from which `.ci/run` prints the
/// slowest tests. Does nothing if the variable is not set.
fn record_duration(name: &str, duration: Duration) {
    let Some(path) = env::var_os("CATENA_TEST_TIMES") else {
        return;
    };
    let file = File::options().create(true).append(true).open(path);
    let line = format!("{:.3} {name}\n", duration.as_secs_f64());
    if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
        eprintln!("cannot record the duration of {name}: {error}");
    }
}

/// Runs a case to its end; fails if it takes longer than `limit`. Time in which programs are
/// installed does not count, since that can take minutes on a new machine.
pub async fn with_time_limit(
    limit: Duration,
    case: impl Future<Output = Result<()>>,
) -> Result<()> {
    let mut case = pin!(case);
    let mut installed = install_time();
    let mut left = limit;
    loop {
        if let Ok(result) = timeout(left, &mut case).await {
            return result;
        }
        let now_installed = install_time();
        left = now_installed - mem::replace(&mut installed, now_installed);
        ensure!(!left.is_zero(), "the case took longer than {limit:?}");
    }
}
