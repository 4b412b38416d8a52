//! `full`: the complete comparison.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use tokio::runtime::Runtime;

use crate::{
    load::Op,
    machine::Machine,
    output::Output,
    report::{Results, markdown},
    rounds::{Contender, Rounds},
    scenario::{Scenario, ScenarioRunner},
    system::System,
};

/// Measure all operations and scenarios on all systems
#[derive(Args, Debug)]
pub(crate) struct Full {
    /// Number of rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 1.0)]
    seconds: f64,
    #[command(flatten)]
    output: Output,
}

/// The operations and numbers of clients.
const BENCHMARKS: [(Op, &[usize]); 7] = [
    (Op::Put, &[1, 16, 64, 1000]),
    (Op::Get, &[1, 16, 64, 1000]),
    (Op::GetSerializable, &[1, 64, 1000]),
    (Op::Range, &[1, 64, 1000]),
    (Op::Txn, &[1, 64, 1000]),
    (Op::Swap, &[1, 64, 1000]),
    (Op::Keepalive, &[1, 64, 1000]),
];
/// Offered loads in the open loop, relative to the throughput of the faster etcd in a closed loop.
const SHARES: [f64; 6] = [0.2, 0.45, 0.7, 0.9, 1.2, 1.6];

/// The systems, in the order of the first round.
const SYSTEMS: [System; 4] = [
    System::Catena,
    System::Etcd37,
    System::Etcd35,
    System::Baseline,
];
/// Snapshots are left to the command `large`.
const SCENARIOS: [Scenario; 3] = [Scenario::Watch, Scenario::Kubernetes, Scenario::History];
/// File name of the report, without extension.
const NAME: &str = "full";

impl Full {
    /// Runs everything. The report is written after each round, so that a later failure loses
    /// only the results of one round.
    pub(crate) fn run(self) -> Result<()> {
        let contenders = SYSTEMS.map(Contender::own);
        let contenders: Vec<_> = contenders.into_iter().collect::<Result<_>>()?;
        let start = Instant::now();
        let runtime = Runtime::new()?;
        let mut results = Results {
            machine: Machine::detect()?,
            against: System::PEERS.to_vec(),
            benchmarks: Vec::new(),
            scenarios: Vec::new(),
            minutes: 0.0,
        };

        let mut rounds = Rounds {
            runtime: &runtime,
            contenders: contenders.clone(),
            measured: Vec::new(),
        };

        for round in 0..self.rounds {
            println!("round {} of {}", round + 1, self.rounds);
            self.round(round, &mut rounds)?;
            results.benchmarks.clone_from(&rounds.measured);

            for contender in &contenders {
                if contender.system != System::Baseline {
                    let runner = ScenarioRunner::new(&runtime, contender.clone());
                    results.scenarios.extend(runner.run(&SCENARIOS)?);
                }
            }
            results.minutes = minutes(start);
            results.write(&self.output.dir, NAME)?;
        }
        self.output
            .write(&format!("{NAME}.md"), &markdown(&results))
    }

    fn round(&self, round: usize, rounds: &mut Rounds<'_>) -> Result<()> {
        let benchmarks =
            BENCHMARKS.map(|(op, clients)| clients.iter().map(move |clients| (op, *clients)));
        let benchmarks: Vec<_> = benchmarks.into_iter().flatten().collect();
        let length = Duration::from_secs_f64(self.seconds);
        rounds.closed(round, 1, &benchmarks, length)?;
        rounds.closed(round, 3, &benchmarks, length)?;
        rounds.open(round, &[Op::Put, Op::Get], &SHARES, length)
    }
}

/// Minutes since `start`.
pub(super) fn minutes(start: Instant) -> f64 {
    start.elapsed().as_secs_f64() / 60.0
}
