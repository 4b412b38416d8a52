//! `nacos`: Catena compared with Nacos and r-nacos, for clients of version 2 and later.

use std::env;

use anyhow::{Context, Result, ensure};
use clap::Args;
use framework::programs::rerun_in_network_namespace;

use crate::{
    machine::Machine,
    nacos::{Figures, Programs, SERVICES_PER_CONNECTION, Server, Size},
    output::Output,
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
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    #[command(flatten)]
    output: Output,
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

        let machine = Machine::detect()?;
        let Self {
            connections,
            rounds,
            ..
        } = self;
        allow_files(2 * u64::from(connections) + 1000)?;

        let mut out = format!(
            "# In place of Nacos\n\n\
             {machine}\n\n\
             Nacos 3.1.0 and r-nacos 0.8.8 run standalone, with their default settings. Catena is one process with a member and a gateway. None\n\
             checks tokens. Catena syncs every instance and document to disk before it responds. The others keep these instances only in memory,\n\
             and r-nacos does not sync its log of documents.\n\n\
             There are as many services as gRPC connections. Each connection registers instances in {SERVICES_PER_CONNECTION} services, queries services after a warm-up,\n\
             and subscribes to one further service, whose changes are timed. A document has 100 bytes. The CPU time of a step includes the\n\
             second after it. The results are medians of {rounds} alternating rounds, with the range of their ratios.\n\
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

            let mut results = Vec::new();
            for _ in 0..rounds {
                results.push(Round {
                    catena: measure(Server::Catena).await?,
                    r_nacos: measure(Server::RNacos).await?,
                    nacos: match size.documents {
                        0 => measure(Server::Nacos).await?,
                        _ => Figures::new(),
                    },
                });
            }
            out += &table(size, &results);
        }

        self.output.write("nacos.md", &out)
    }
}

struct Round {
    catena: Figures,
    /// Empty if Nacos is left out.
    nacos: Figures,
    r_nacos: Figures,
}

fn table(size: Size, rounds: &[Round]) -> String {
    let mut table = format!(
        "\n| {} connections, {} instances, {} documents | Catena | Nacos | r-nacos | Catena ÷ Nacos | Catena ÷ r-nacos |\n|---|--:|--:|--:|--:|--:|\n",
        size.connections,
        size.instances(),
        size.documents
    );

    for (row, (title, _)) in rounds[0].catena.iter().enumerate() {
        let value = |figures: &Figures| figures.get(row).map(|(_, value)| *value);
        let median = |server: fn(&Round) -> &Figures| {
            let spread = Spread::of(rounds.iter().map(server).filter_map(value).collect());
            spread.map_or_else(String::new, |spread| format!("{:.0}", spread.median))
        };
        let ratio = |peer: fn(&Round) -> &Figures| {
            let ratio = |round: &Round| Some(value(&round.catena)? / value(peer(round))?);
            shown(Spread::of(rounds.iter().filter_map(ratio).collect()))
        };

        table += &format!(
            "| {title} | {} | {} | {} | {} | {} |\n",
            median(|round| &round.catena),
            median(|round| &round.nacos),
            median(|round| &round.r_nacos),
            ratio(|round| &round.nacos),
            ratio(|round| &round.r_nacos),
        );
    }
    table
}
