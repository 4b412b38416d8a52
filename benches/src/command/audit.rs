//! `audit`: the cost of the audit log.

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use framework::programs::etcd_benchmark;
use tokio::runtime::Runtime;

use crate::{
    etcd_benchmark::{Case, Layout, Testbed},
    report::{Spread, shown},
    rounds::Contender,
    system::System,
};

/// The numbers of clients, and of puts in each measurement.
const LOADS: [(usize, usize); 2] = [(1, 2000), (64, 20_000)];

/// Compare the CPU time of a put with and without the audit log. One member is the worst case,
/// because a put has one record however many members apply it.
#[derive(Args, Debug)]
pub(crate) struct Audit {
    /// Number of rounds
    #[arg(long, default_value_t = 9, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
}

impl Audit {
    /// Prints a line for each number of clients.
    pub(crate) fn run(self) -> Result<()> {
        let (tool, runtime, dir) = (etcd_benchmark()?, Runtime::new()?, tempfile::tempdir()?);
        let Contender { system, program } = Contender::own(System::Catena)?;
        let start = |flags: &[&str]| {
            let program = program.clone();
            runtime.block_on(Testbed::start(system, program, Layout::Single, flags))
        };

        let flag = format!("--audit-log-dir={}", dir.path().display());
        let testbeds = [start(&[])?, start(&[&flag])?];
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
            println!("{clients} clients: ratio {}", shown(ratio));
        }
        Ok(())
    }
}
