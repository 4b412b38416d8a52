//! `growth`: how cost and memory change with the amount of data and clients.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand, ValueEnum};
use framework::programs::target_dir;
use tokio::runtime::Runtime;

use super::workloads::Workloads;
use crate::{
    growth::{Experiment, Growth as Kind, Report, Sizes},
    rounds::Contender,
    system::System,
};

/// Measure how cost and memory grow with keys, watchers, connections, leases, value size and log
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Growth {
    #[command(subcommand)]
    command: Option<Command>,
    /// What to measure (default: everything)
    #[arg(long, value_delimiter = ',')]
    only: Vec<Kind>,
    /// Systems to measure, in this order
    #[arg(long, value_delimiter = ',', default_value = "catena,etcd-3.7.1")]
    targets: Vec<System>,
    /// Server programs to use instead of building or downloading them, as `catena=PATH`
    #[arg(long, value_delimiter = ',', value_parser = program)]
    programs: Vec<(System, PathBuf)>,
    #[command(flatten)]
    sizes: Sizes,
    /// Directory of the report, which is updated (default: benches/results; with `--short`, a
    /// directory in the build's target directory)
    #[arg(long)]
    output: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Seeded workloads on three members of Catena and of etcd, about 20 minutes; writes the report
    /// to benches/results
    Workloads(Workloads),
}

impl Growth {
    /// Measures everything on each system in turn. The report is written after each run, so that a
    /// later failure loses no results.
    pub(crate) fn run(self) -> Result<()> {
        if let Some(Command::Workloads(workloads)) = self.command {
            return workloads.run();
        }

        ensure!(
            !self.targets.contains(&System::Baseline),
            "the baseline stores no data, so its growth cannot be measured"
        );

        let runtime = Runtime::new()?;
        let output = self.output.clone().unwrap_or_else(|| {
            if self.sizes.short {
                target_dir().join("benches")
            } else {
                concat!(env!("CARGO_MANIFEST_DIR"), "/results").into()
            }
        });

        let contenders = self.targets.iter().map(|system| self.contender(*system));
        let contenders: Vec<_> = contenders.collect::<Result<_>>()?;
        let kinds = match &self.only[..] {
            [] => Kind::value_variants(),
            some => some,
        };
        for kind in kinds {
            for contender in &contenders {
                let run = Experiment::run(*kind, contender, &runtime, &self.sizes)?;
                // Read again before each update, in case another process has written to it.
                let mut report = Report::read(&output)?;
                report.take(run);
                report.write(&output)?;
            }
        }

        println!(
            "\n{}\nwritten to {}",
            Report::read(&output)?.markdown(),
            output.display()
        );
        Ok(())
    }

    fn contender(&self, system: System) -> Result<Contender> {
        let given = self.programs.iter().find(|(named, _)| *named == system);
        match given {
            Some((_, program)) => Ok(Contender {
                system,
                program: Some(program.clone()),
            }),
            None => Contender::own(system),
        }
    }
}

/// Parses a system and the path of its program.
fn program(text: &str) -> Result<(System, PathBuf)> {
    let (system, path) = text.split_once('=').context("expected SYSTEM=PATH")?;
    let system = System::from_str(system, false).map_err(anyhow::Error::msg)?;
    let path = PathBuf::from(path);
    ensure!(path.exists(), "{} does not exist", path.display());
    Ok((system, path))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Row {
        #[command(flatten)]
        growth: Growth,
    }

    fn parse(line: &[&str]) -> Result<Growth, clap::Error> {
        let line = [&["growth"], line].concat();
        Ok(Row::try_parse_from(line)?.growth)
    }

    #[test]
    fn explicit_sizes_override_short() {
        let growth = parse(&["--short", "--only", "keys,log", "--rounds", "7"]).unwrap();
        assert_eq!(growth.only, [Kind::Keys, Kind::Log]);
        let sizes = format!("{:?}", growth.sizes);
        assert!(sizes.contains("keys: [1000, 10000, 100000]"), "{sizes}");
        assert!(sizes.contains("rounds: 7"), "{sizes}");
        let sizes = format!("{:?}", parse(&[]).unwrap().sizes);
        assert!(
            sizes.contains("keys: [10000, 1000000, 10000000]"),
            "{sizes}"
        );
    }

    #[test]
    fn programs_are_given_by_system() {
        let growth = parse(&["--programs", "etcd-3.7.1=/proc/self/exe"]).unwrap();
        let wanted = (System::Etcd37, PathBuf::from("/proc/self/exe"));
        assert_eq!(growth.programs, [wanted]);
        for wrong in ["catena", "other=/proc/self/exe", "catena=/nowhere"] {
            assert!(parse(&["--programs", wrong]).is_err(), "{wrong}");
        }
    }
}
