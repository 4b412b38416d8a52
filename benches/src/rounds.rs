//! Rounds: the same benchmarks on each system in alternation, several times.
//!
//! External influences on the machine then affect all systems alike. Each round starts with another
//! system.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use tokio::runtime::Runtime;

use crate::{
    benchmark::{Benchmark, Measurement},
    load::{Dataset, Keys, Op, Pace, connections},
    report::best_throughput,
    system::{Running, System},
};

/// Warm-up of each measurement, in which connections are opened and caches are filled.
const WARM_UP: Duration = Duration::from_millis(400);
/// Clients in an open loop: enough to saturate any server, and few enough that excess requests
/// queue in the generator.
const OPEN_CLIENTS: usize = 256;

/// The data set of all benchmarks.
pub(crate) const DATASET: Dataset = Dataset {
    keys: Keys {
        prefix: "bench/",
        count: 10_000,
    },
    value_bytes: 256,
};

/// A system and its program.
#[derive(Clone, Debug)]
pub(crate) struct Contender {
    /// The system.
    pub(crate) system: System,
    /// The server program; the baseline needs none.
    pub(crate) program: Option<PathBuf>,
}

impl Contender {
    /// The system with this program, or with its own if there is none.
    pub(crate) fn with_program(system: System, program: Option<PathBuf>) -> Result<Self> {
        if program.is_some() {
            Ok(Self { system, program })
        } else {
            Self::own(system)
        }
    }

    /// A system with its default program, which is built or downloaded now, before any measurement.
    pub(crate) fn own(system: System) -> Result<Self> {
        let program = system.program()?;
        Ok(Self { system, program })
    }
}

/// The systems and the results so far.
#[derive(Debug)]
pub(crate) struct Rounds<'a> {
    /// The runtime that starts servers.
    pub(crate) runtime: &'a Runtime,
    /// The systems that take part.
    pub(crate) contenders: Vec<Contender>,
    /// All results, round by round.
    pub(crate) measured: Vec<Measurement>,
}

impl Rounds<'_> {
    /// Runs one round of closed-loop benchmarks on new clusters of `members` members.
    pub(crate) fn closed(
        &mut self,
        round: usize,
        members: usize,
        benchmarks: &[(Op, usize)],
        length: Duration,
    ) -> Result<()> {
        let benchmark = |(op, clients): &(Op, usize)| Benchmark {
            op: *op,
            clients: *clients,
            connections: connections(*clients),
            pace: Pace::Closed,
            warm_up: WARM_UP,
            length,
        };
        let benchmarks: Vec<_> = benchmarks.iter().map(benchmark).collect();
        let can = |system| members == 1 || system != System::Baseline;
        self.each(round, members, can, &benchmarks)
    }

    /// Runs one round of open-loop benchmarks. The offered loads are fractions of the throughput
    /// that the faster etcd reached with 64 clients in a closed loop.
    pub(crate) fn open(
        &mut self,
        round: usize,
        ops: &[Op],
        shares: &[f64],
        length: Duration,
    ) -> Result<()> {
        let mut benchmarks = Vec::new();
        for op in ops {
            let best = best_throughput(&self.measured, *op).context("no etcd was measured")?;
            benchmarks.extend(shares.iter().map(|share| Benchmark {
                op: *op,
                clients: OPEN_CLIENTS,
                connections: connections(OPEN_CLIENTS),
                pace: Pace::Open {
                    per_sec: (best * share / 100.0).round() * 100.0,
                },
                warm_up: WARM_UP,
                length,
            }));
        }
        self.each(round, 1, |system| system != System::Baseline, &benchmarks)
    }

    fn each(
        &mut self,
        round: usize,
        members: usize,
        supports: impl Fn(System) -> bool,
        benchmarks: &[Benchmark],
    ) -> Result<()> {
        let mut contenders = self.contenders.clone();
        let first = round % contenders.len();
        contenders.rotate_left(first);
        for contender in contenders {
            if supports(contender.system) {
                let about = format!("{}, {members} members", contender.system.title());
                self.measure(contender, members, benchmarks)
                    .context(about)?;
            }
        }
        Ok(())
    }

    fn measure(
        &mut self,
        contender: Contender,
        members: usize,
        benchmarks: &[Benchmark],
    ) -> Result<()> {
        let system = contender.system;
        let start = system.start(members, contender.program);
        let running: Running = self.runtime.block_on(start)?;
        let (addresses, servers) = (running.addresses()?, running.servers()?);
        if system != System::Baseline {
            DATASET.write(&addresses, &servers)?;
        }

        for benchmark in benchmarks
            .iter()
            .filter(|benchmark| system.answers(benchmark.op))
        {
            let about = (system, members);
            let figures = benchmark.measure(about, &DATASET, &addresses, &servers);
            let figures = figures.with_context(|| format!("{:?}", benchmark.op))?;
            println!("{figures}");
            self.measured.push(figures);
        }
        Ok(())
    }
}
