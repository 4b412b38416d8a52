//! `growth workloads`: seeded workloads on Catena and on etcd.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::{
    growth::workloads::{Comparison, Plan, Report, Trial},
    machine::Machine,
    output::Output,
    program,
    rounds::Contender,
    system::System,
};

const REPORT_FILE: &str = "workloads.md";

/// Search for workloads on which etcd 3.7.1 does better than Catena
#[derive(Args, Debug)]
pub(crate) struct Workloads {
    /// Run the seeds from 1 to this number
    #[arg(long, default_value_t = 40)]
    count: u64,
    /// Run only these seeds
    #[arg(long, value_delimiter = ',', conflicts_with = "count")]
    seeds: Vec<u64>,
    /// Also run the seeds from 1 to this number with a slow disk, a paused member or many logins
    #[arg(long, default_value_t = 4)]
    stressed: u64,
    /// Describe the workloads without running them
    #[arg(long)]
    list: bool,
    /// Run only Catena, for example under a profiler; writes no report
    #[arg(long)]
    only_catena: bool,
    /// Program of the members, `catena` or `catena-store` (default: CATENA_BINARY, or a release
    /// build of the working tree)
    #[arg(long, value_name = "PATH")]
    store: Option<PathBuf>,
    /// Program of the gateway, `catena` (default: the program of the members)
    #[arg(long, value_name = "PATH")]
    gateway: Option<PathBuf>,
    /// Program of etcd 3.7.1 (default: built with Go)
    #[arg(long, value_name = "PATH")]
    etcd: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

impl Workloads {
    pub(crate) fn run(self) -> Result<()> {
        if self.list {
            for plan in self.plans() {
                announce(plan);
            }
            return Ok(());
        }

        let catena = Contender::with_program(System::Catena, self.store.clone())?;
        let gateway = self.gateway.as_ref().or(catena.program.as_ref());
        let gateway = gateway.context("the gateway has no program")?;
        if self.only_catena {
            for plan in self.plans() {
                run_trial(announce(plan), &catena, gateway)?;
            }
            return Ok(());
        }
        self.compare_all(&catena, gateway)
    }

    fn plans(&self) -> Vec<Plan> {
        let seeds = if self.seeds.is_empty() {
            (1..=self.count).collect()
        } else {
            self.seeds.clone()
        };
        let stressed = (1..=self.stressed).map(Plan::stressed);
        seeds.into_iter().map(Plan::draw).chain(stressed).collect()
    }

    /// Saves the report after each workload, so that an interruption loses no results.
    fn compare_all(&self, catena: &Contender, gateway: &Path) -> Result<()> {
        let etcd = Contender::with_program(System::Etcd37, self.etcd.clone())?;
        let machine = Machine::detect_with(self.store.clone().or_else(program::prebuilt))?;
        let page = |report: &Report| format!("# Seeded workloads\n\n{machine}\n\n{report}");

        let mut report = Report::default();
        for plan in self.plans() {
            match compare(announce(plan), catena, &etcd, gateway) {
                Ok(comparison) => {
                    println!("{comparison}");
                    if plan.is_stressed() {
                        report.stressed.push(comparison);
                    } else {
                        report.comparisons.push(comparison);
                    }
                }
                Err(error) => {
                    println!("Seed {}: aborted: {error:#}", plan.seed);
                    report.aborted.push(plan.seed);
                }
            }
            self.output.save(REPORT_FILE, &page(&report))?;
        }

        self.output.write(REPORT_FILE, &page(&report))?;
        ensure!(
            report.aborted.is_empty(),
            "the seeds {:?} were aborted",
            report.aborted
        );
        Ok(())
    }
}

/// Prints the description of a workload.
fn announce(plan: Plan) -> Plan {
    println!("{}. {plan}", plan.seed);
    plan
}

fn compare(plan: Plan, catena: &Contender, etcd: &Contender, gateway: &Path) -> Result<Comparison> {
    Ok(Comparison {
        plan,
        catena: run_trial(plan, catena, gateway)?,
        etcd: run_trial(plan, etcd, gateway)?,
    })
}

fn run_trial(plan: Plan, contender: &Contender, gateway: &Path) -> Result<Trial> {
    let title = contender.system.title();
    let trial = Trial::run(plan, contender, gateway).context(title)?;
    println!("  {title}: {trial}");
    Ok(trial)
}
