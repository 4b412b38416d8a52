//! `etcd-benchmark`: members under etcd's own load generator.

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use framework::programs::etcd_benchmark;
use tokio::runtime::Runtime;

use crate::{
    etcd_benchmark::{Layout, Outcome, Testbed, report},
    machine::Machine,
    output::Output,
    rounds::Contender,
    system::System,
};

/// Compare clusters of Catena and etcd 3.7.1 with etcd's `benchmark` tool
#[derive(Args, Debug)]
pub(crate) struct EtcdBenchmark {
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Number of requests in each measurement
    #[arg(long, default_value_t = 40_000, value_parser = value_parser!(u32).range(1000..))]
    requests: u32,
    #[command(flatten)]
    output: Output,
}

impl EtcdBenchmark {
    /// Measures all cases in rounds, prints the report and writes it to `etcd-benchmark.md`.
    pub(crate) fn run(self) -> Result<()> {
        let tool = etcd_benchmark()?;
        let contenders = [
            Contender::own(System::Catena)?,
            Contender::own(System::Etcd37)?,
        ];

        let (machine, runtime, requests) =
            (Machine::detect()?, Runtime::new()?, self.requests as usize);
        let mut outcomes = Vec::new();
        for round in 0..self.rounds as usize {
            println!("round {} of {}", round + 1, self.rounds);
            for layout in Layout::ALL {
                let mut figures = [Vec::new(), Vec::new()];
                for index in [round % 2, 1 - round % 2] {
                    let Contender { system, program } = contenders[index].clone();
                    let testbed = runtime.block_on(Testbed::start(system, program, layout, &[]))?;
                    for case in layout.cases() {
                        let about = format!("{}, {layout:?}, {case:?}", system.title());
                        let measured = testbed
                            .measure(&tool, case, requests)
                            .context(about.clone())?;
                        println!("{about}: {:.1} µs", measured.cpu_us);
                        figures[index].push(measured);
                    }
                }

                outcomes.extend(layout.cases().enumerate().map(|(index, case)| Outcome {
                    layout,
                    case,
                    catena: figures[0][index],
                    etcd: figures[1][index],
                }));
            }
        }

        let report = report(&machine, &outcomes, self.rounds, requests);
        self.output.write("etcd-benchmark.md", &report)
    }
}
