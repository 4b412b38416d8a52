//! `nacos`: Catena compared with Nacos and r-nacos, for clients of version 2 and later.

use std::{env, fs, path::PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use framework::programs::rerun_in_network_namespace;

use crate::{
    machine::Machine,
    nacos::{Figures, Programs, SERVICES_PER_CONNECTION, Server, Size},
    process::allow_files,
    report::{Spread, shown},
};

/// The size for which r-nacos reports its memory.
const SMALL: Size = Size {
    connections: 45,
    scale: 1,
    documents: 5000,
};

/// Compare memory, CPU time and the delay of pushes with Nacos and r-nacos
#[derive(Args, Debug)]
pub(crate) struct Nacos {
    /// Number of connections; each registers 10 instances, and later 100
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(10..=1400))]
    connections: u16,
    /// Rounds of Catena and r-nacos; Nacos runs once
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Directory for the report
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/results"))]
    output: PathBuf,
}

impl Nacos {
    /// Prints the report, and writes it to `nacos.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let programs = Programs::install()?;
        if let Some(mut command) = rerun_in_network_namespace()? {
            let status = command
                .args(env::args_os().skip(1))
                .env("CATENA_BINARY", programs.catena)
                .status()?;
            ensure!(status.success(), "the benchmark has failed");
            return Ok(());
        }

        let Machine {
            commit, cpu, cores, ..
        } = Machine::detect()?;
        let Self {
            connections,
            rounds,
            ..
        } = self;
        allow_files(2 * u64::from(connections) + 1000)?;

        let mut out = format!(
            "# In place of Nacos\n\n\
             Commit {commit}, {cpu} ({cores} cores, shared with the clients).\n\n\
             Nacos 3.1.0 and r-nacos 0.8.8 run standalone, with their default settings. Catena is one process with a member and a gateway. None\n\
             checks tokens. Catena syncs every instance and document to disk before it responds. The others keep these instances only in memory,\n\
             and r-nacos does not sync its log of documents.\n\n\
             There are as many services as gRPC connections. Each connection registers instances in {SERVICES_PER_CONNECTION} services, queries services after a warm-up,\n\
             and subscribes to one further service, whose changes are timed. A document has 100 bytes. The CPU time of a step includes the\n\
             second after it. Nacos runs once; the other results are medians of {rounds} alternating rounds, with the range of their ratios.\n\
             Nacos is left out of the first table, because its embedded database times out on the concurrent publications.\n"
        );

        let large = |scale| Size {
            connections,
            scale,
            documents: 0,
        };

        for size in [SMALL, large(1), large(10)] {
            let measure = async |server| {
                let figures = programs.measure(server, size).await;
                let figures = figures.with_context(|| format!("{server:?}"))?;
                eprintln!("{server:?}: {figures:.1?}");
                anyhow::Ok(figures)
            };

            let mut pairs = Vec::new();
            for _ in 0..rounds {
                pairs.push((
                    measure(Server::Catena).await?,
                    measure(Server::RNacos).await?,
                ));
            }

            let nacos = match size.documents {
                0 => measure(Server::Nacos).await?,
                _ => Figures::new(),
            };
            out += &table(size, &nacos, &pairs)?;
        }

        fs::create_dir_all(&self.output)?;
        fs::write(self.output.join("nacos.md"), &out)?;
        println!("{out}\nwritten to {}", self.output.display());
        Ok(())
    }
}

/// Each round has the results of Catena and of r-nacos.
fn table(size: Size, nacos: &Figures, rounds: &[(Figures, Figures)]) -> Result<String> {
    let mut table = format!(
        "\n| {} connections, {} instances, {} documents | Catena | Nacos | r-nacos | Catena ÷ Nacos | Catena ÷ r-nacos |\n|---|--:|--:|--:|--:|--:|\n",
        size.connections,
        size.instances(),
        size.documents
    );

    for (row, (title, _)) in rounds[0].0.iter().enumerate() {
        let spread = |value: fn(f64, f64) -> f64| {
            let values = rounds
                .iter()
                .map(|(catena, r_nacos)| value(catena[row].1, r_nacos[row].1));
            Spread::of(values.collect()).context("there is no round")
        };
        let catena = spread(|catena, _| catena)?.median;
        let r_nacos = spread(|_, r_nacos| r_nacos)?.median;
        let ratio = shown(spread(|catena, r_nacos| catena / r_nacos)?);

        let nacos = nacos
            .get(row)
            .map(|(_, nacos)| (format!("{nacos:.0}"), format!("{:.2}", catena / nacos)));
        let (nacos, nacos_ratio) = nacos.unwrap_or_default();
        table += &format!(
            "| {title} | {catena:.0} | {nacos} | {r_nacos:.0} | {nacos_ratio} | {ratio} |\n"
        );
    }
    Ok(table)
}
