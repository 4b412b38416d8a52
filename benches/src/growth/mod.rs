//! How cost and memory change with a hundred or a thousand times as many keys, watchers,
//! connections or leases, larger values, or a longer log.
//!
//! Each dimension has a file of its own. It starts its own members, measures one system and records
//! [`Figure`]s. Comparisons with and without an additional load alternate between both
//! ([`ab_run`]), so that a temporary slowdown of the machine affects both alike.
//!
//! [`workloads`] combines data, clients and faults at random, and has its own report.

mod catch_up;
mod connections;
mod keys;
mod leases;
mod log;
mod values;
mod watchers;
pub(crate) mod workloads;

mod ab_run;
mod cost;
mod member_info;
mod report;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use framework::Cluster;
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use crate::{machine::Machine, process, report::Spread, rounds::Contender, system::System};

pub(crate) use report::{Figure, Goal, Report, Run};

/// What grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Growth {
    /// Keys: cost per put and memory
    Keys,
    /// Idle watchers
    Watchers,
    /// Idle connections
    Connections,
    /// Leases
    Leases,
    /// Large values: 1 MiB each
    Values,
    /// Log length: memory and start-up time
    Log,
    /// Catching up: a member that has missed many writes
    #[value(alias = "behind")]
    #[serde(alias = "behind")]
    CatchUp,
}

/// The amounts to measure with.
#[derive(Args, Clone, Debug)]
pub(crate) struct Sizes {
    /// Use small amounts: everything runs in under three minutes
    #[arg(long)]
    pub(crate) short: bool,
    /// Numbers of keys, in ascending order
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "10000,1000000,10000000",
        default_value_if("short", "true", "1000,10000,100000")
    )]
    keys: Vec<usize>,
    /// Number of idle watchers
    #[arg(
        long,
        default_value_t = 10_000,
        default_value_if("short", "true", "1000")
    )]
    watchers: usize,
    /// Number of idle connections
    #[arg(
        long,
        default_value_t = 10_000,
        default_value_if("short", "true", "1000")
    )]
    connections: usize,
    /// Number of leases
    #[arg(
        long,
        default_value_t = 100_000,
        default_value_if("short", "true", "6400")
    )]
    leases: usize,
    /// Number of puts of 1 MiB
    #[arg(long, default_value_t = 1500, default_value_if("short", "true", "60"))]
    values: u64,
    /// MiB written to the log
    #[arg(long, default_value_t = 10 << 10, default_value_if("short", "true", "200"))]
    log_mib: u64,
    /// Number of puts that a member misses
    #[arg(
        long,
        alias = "behind",
        default_value_t = 1_000_000,
        default_value_if("short", "true", "50000")
    )]
    catch_up: u64,
    /// Number of rounds
    #[arg(long, default_value_t = 5, default_value_if("short", "true", "2"))]
    rounds: usize,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 2.0, default_value_if("short", "true", "0.4"))]
    seconds: f64,
}

impl Sizes {
    fn length(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }
}

/// A growth measurement of one system, and its results so far.
#[derive(Debug)]
pub(crate) struct Experiment<'a> {
    runtime: &'a Runtime,
    contender: &'a Contender,
    sizes: &'a Sizes,
    figures: Vec<Figure>,
    remarks: Vec<String>,
}

impl<'a> Experiment<'a> {
    /// Measures one dimension on one system.
    pub(crate) fn run(
        growth: Growth,
        contender: &'a Contender,
        runtime: &'a Runtime,
        sizes: &'a Sizes,
    ) -> Result<Run> {
        let start = Instant::now();
        let machine = Machine::detect()?;
        let mut experiment = Self {
            runtime,
            contender,
            sizes,
            figures: Vec::new(),
            remarks: Vec::new(),
        };

        let run = match growth {
            Growth::Keys => keys::run(&mut experiment),
            Growth::Watchers => watchers::run(&mut experiment),
            Growth::Connections => connections::run(&mut experiment),
            Growth::Leases => leases::run(&mut experiment),
            Growth::Values => values::run(&mut experiment),
            Growth::Log => log::run(&mut experiment),
            Growth::CatchUp => catch_up::run(&mut experiment),
        };

        run.with_context(|| format!("{growth:?} of {}", contender.system.title()))?;
        Ok(Run {
            growth,
            system: contender.system,
            machine,
            short: sizes.short,
            minutes: start.elapsed().as_secs_f64() / 60.0,
            figures: experiment.figures,
            remarks: experiment.remarks,
        })
    }

    fn system(&self) -> System {
        self.contender.system
    }

    /// Starts a new cluster.
    fn start(&self, members: usize, flags: &[&str]) -> Result<Cluster> {
        let program = self.contender.program.clone();
        let start = self.system().start_cluster(members, program, flags);
        self.runtime.block_on(start)
    }

    /// Prints the current step.
    fn progress(&self, what: &str) {
        eprintln!("{} … {what}", self.system().title());
    }

    /// Adds a note that readers of the results need.
    fn remark(&mut self, what: impl Into<String>) {
        self.remarks.push(what.into());
    }

    /// Records and prints a figure.
    fn record(&mut self, what: &str, unit: &str, value: f64) {
        let spread = Spread {
            median: value,
            low: value,
            high: value,
        };
        self.note(what, unit, spread, None);
    }

    /// Records a figure that has a goal.
    fn record_with_goal(&mut self, what: &str, unit: &str, value: f64, goal: Goal) {
        self.record(what, unit, value);
        if let Some(figure) = self.figures.last_mut() {
            figure.goal = Some(goal);
        }
    }

    /// Records a figure that was measured in several rounds, if there were any.
    fn spread(&mut self, what: &str, unit: &str, values: Vec<f64>, goal: Option<Goal>) {
        if let Some(spread) = Spread::of(values) {
            self.note(what, unit, spread, goal);
        }
    }

    fn note(&mut self, what: &str, unit: &str, value: Spread, goal: Option<Goal>) {
        let figure = Figure {
            what: what.to_owned(),
            unit: unit.to_owned(),
            value,
            goal,
        };
        println!("{:<10} {figure}", self.system().title());
        self.figures.push(figure);
    }
}

/// Raises the limit of open files for `count` connections and the other files of this process.
fn allow_connections(count: usize) -> Result<()> {
    const OTHER_FILES: u64 = 1000;
    process::allow_files(count as u64 + OTHER_FILES)
}

pub(crate) fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

fn kib(bytes: f64) -> f64 {
    bytes / 1024.0
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Formats a number with thousands separators.
pub(crate) fn grouped(count: usize) -> String {
    let digits = count.to_string();
    let groups = digits.as_bytes().rchunks(3).rev();
    let groups = groups.map(|group| String::from_utf8_lossy(group).into_owned());
    groups.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    #[test]
    fn thousands_are_separated() {
        for (count, text) in [
            (7, "7"),
            (123, "123"),
            (1000, "1,000"),
            (12_345_678, "12,345,678"),
        ] {
            assert_eq!(super::grouped(count), text);
        }
    }
}
