//! `proxy`: the gateway as a reverse proxy, compared with nginx, HAProxy, Envoy, Caddy, Traefik and grpc-gateway.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum, value_parser};

use crate::{
    machine::Machine,
    output::Output,
    program,
    proxy::{
        self, Case, Plan, Programs, Testbed, measure, method, tables,
        work::{self, Work},
    },
};

/// Compare the gateway with nginx, HAProxy, Envoy, Caddy, Traefik and grpc-gateway
#[derive(Args, Debug)]
pub(crate) struct Proxy {
    /// The program `catena` (default: a release build of the working tree)
    #[arg(long, value_name = "PATH")]
    catena: Option<PathBuf>,
    /// The program `counting-catena` of this package, which counts allocations (default: a release
    /// build of the working tree; none with --catena)
    #[arg(long, value_name = "PATH", requires = "catena")]
    counting_catena: Option<PathBuf>,
    /// Measure only these cases, and write no report
    #[arg(long, value_delimiter = ',')]
    cases: Vec<Case>,
    /// Measure only these kinds of other work, on Catena and nginx, and write no report
    #[arg(long, value_delimiter = ',')]
    work: Vec<Work>,
    /// Measure only these proxies, and write no report
    #[arg(long, value_delimiter = ',')]
    proxies: Vec<proxy::Proxy>,
    /// Number of rounds; it must be odd, so that one round is the median
    #[arg(long, default_value_t = 5)]
    rounds: u32,
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    #[command(flatten)]
    output: Output,
}

impl Proxy {
    /// Measures the cases and prints the tables. A run without filters also writes `proxy.md`.
    pub(crate) fn run(self) -> Result<()> {
        ensure!(self.rounds % 2 == 1, "--rounds must be odd");

        let plan = Plan {
            rounds: self.rounds,
            seconds: self.seconds,
        };
        let proxies = selected(&self.proxies);
        let is_filtered = !self.cases.is_empty() || !self.work.is_empty();
        let (cases, kinds_of_work) = match is_filtered {
            true => (self.cases, self.work),
            false => (selected(&[]), selected(&[])),
        };

        let prebuilt = self.catena.clone().or_else(program::prebuilt);
        let (catena, counting_catena) = match self.catena {
            Some(catena) => (catena, self.counting_catena),
            None => (
                program::of_working_tree()?,
                Some(program::counting_catena()?),
            ),
        };

        let for_work = (!kinds_of_work.is_empty()).then_some(Case::Application);
        let needed: Vec<_> = cases.iter().copied().chain(for_work).collect();
        let programs = Programs::find(&catena, counting_catena, &needed, &proxies)?;
        let left_out = match &programs.missing[..] {
            [] => String::new(),
            missing => format!("\nLeft out: {}.\n", missing.join("; ")),
        };
        print!("{}", left_out.trim_start());

        let is_complete = !is_filtered && self.proxies.is_empty();
        let machine = is_complete
            .then(|| Machine::detect_with(prebuilt))
            .transpose()?;
        let testbed = Testbed::start(&programs)?;
        let mut outcomes = Vec::new();
        for case in cases.into_iter().filter(|case| programs.can_run(*case)) {
            let mut proxies = proxies.clone();
            proxies.retain(|proxy| case.proxies().contains(proxy) && programs.of(*proxy).is_some());
            outcomes.extend(measure(&testbed, case, &proxies, plan).context(case.title())?);
        }

        let mut other = Vec::new();
        if programs.of(proxy::Proxy::Nginx).is_some() {
            for kind in kinds_of_work {
                other.extend(work::measure(&testbed, kind, plan.rounds)?);
            }
        }

        let sections = [
            (!outcomes.is_empty()).then(|| tables(&outcomes)),
            (!other.is_empty()).then(|| work::section(&other)),
        ];
        let tables = Vec::from_iter(sections.into_iter().flatten()).join("\n");
        ensure!(!tables.is_empty(), "no proxy can run these cases");

        let Some(machine) = machine else {
            println!("\n{tables}");
            return Ok(());
        };

        let report = format!(
            "# The gateway as a reverse proxy\n\n\
             {machine}\n\n\
             Versions: {}.\n{left_out}\n{tables}\n{}",
            programs.versions.join(", "),
            method(plan),
        );

        self.output.write("proxy.md", &report)
    }
}

/// The values that a filter selects, in the order of their type. An empty filter selects all.
fn selected<T: ValueEnum + PartialEq>(filter: &[T]) -> Vec<T> {
    let is_selected = |value: &&T| filter.is_empty() || filter.contains(value);
    let values = T::value_variants().iter();
    values.filter(is_selected).cloned().collect()
}
