//! `audit`: the cost of the audit log.

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use framework::programs::etcd_benchmark;
use tokio::runtime::Runtime;

use crate::{
    etcd_benchmark::{Case, Layout, Testbed},
    machine::Machine,
    output::Output,
    report::Spread,
    rounds::Contender,
    system::System,
};

/// The numbers of clients, and of puts in each measurement.
const LOADS: [(usize, usize); 2] = [(1, 2000), (64, 20_000)];

/// Compare the CPU time of a put with and without the audit log
#[derive(Args, Debug)]
pub(crate) struct Audit {
    /// Number of rounds
    #[arg(long, default_value_t = 9, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    #[command(flatten)]
    output: Output,
}

impl Audit {
    /// Prints the report, and writes it to `audit.md`.
    pub(crate) fn run(self) -> Result<()> {
        let machine = Machine::detect()?;
        let (tool, runtime, dir) = (etcd_benchmark()?, Runtime::new()?, tempfile::tempdir()?);
        let Contender { system, program } = Contender::own(System::Catena)?;
        let start = |flags: &[&str]| {
            let program = program.clone();
            runtime.block_on(Testbed::start(system, program, Layout::Single, flags))
        };

        let flag = format!("--audit-log-dir={}", dir.path().display());
        let testbeds = [start(&[])?, start(&[&flag])?];
        let mut rows = String::new();
        for (clients, requests) in LOADS {
            let is_put = true;
            let case = Case { is_put, clients };
            let mut ratios = Vec::new();
            for round in 0..self.rounds as usize {
                let mut cpu_us = [0.0; 2];
                for index in [round % 2, 1 - round % 2] {
                    cpu_us[index] = testbeds[index].measure(&tool, case, requests)?.cpu_us;
                }
                println!("{clients} clients: {cpu_us:.1?} µs without and with the log");
                ratios.push(cpu_us[1] / cpu_us[0]);
            }

            let ratio = Spread::of(ratios).context("there are no rounds")?;
            rows += &format!("| {clients} | {requests} | {ratio} |\n");
        }

        let report = format!(
            "# The cost of the audit log

{machine}

| clients | puts in a round | CPU ratio |
|--:|--:|--:|
{rows}
etcd's `benchmark` writes to a member with the log, and to one without it. The ratio of their CPU
times is the median (lowest–highest) of {} alternating rounds. A single member is the worst case,
because a put has one record however many members apply it.
",
            self.rounds
        );
        self.output.write("audit.md", &report)
    }
}
