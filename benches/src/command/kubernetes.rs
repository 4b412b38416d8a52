//! `kubernetes`: a real kube-apiserver on Catena and on etcd.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::{Args, value_parser};

use crate::{
    kubernetes::{Round, Trial, report},
    machine::Machine,
    output::Output,
    program,
    rounds::Contender,
    system::System,
};

/// Compare three members of Catena and of etcd 3.7.1 under a real kube-apiserver
#[derive(Args, Debug)]
pub(crate) struct Kubernetes {
    /// Numbers of simulated nodes
    #[arg(long, value_delimiter = ',', default_value = "100,1000", value_parser = value_parser!(u16).range(1..))]
    nodes: Vec<u16>,
    /// Number of alternating rounds
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Program of the members, `catena` or `catena-store` (default: CATENA_BINARY, or a release
    /// build of the working tree)
    #[arg(long, value_name = "PATH")]
    store: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

impl Kubernetes {
    /// Prints the report, and writes it to `kubernetes.md`.
    pub(crate) fn run(self) -> Result<()> {
        let catena = Contender::with_program(System::Catena, self.store.clone())?;
        let etcd = Contender::own(System::Etcd37)?;
        let machine = Machine::detect_with(self.store.or_else(program::prebuilt))?;

        let mut results = Vec::new();
        for nodes in self.nodes.into_iter().map(usize::from) {
            println!("{nodes} nodes");
            let trial = |contender: &Contender| {
                Trial::run(contender, nodes).context(contender.system.title())
            };
            let mut rounds = Vec::new();
            for _ in 0..self.rounds {
                rounds.push(Round {
                    catena: trial(&catena)?,
                    etcd: trial(&etcd)?,
                });
            }
            results.push((nodes, rounds));
        }

        let page = format!("# Kubernetes\n\n{machine}\n\n{}", report(&results)?);
        self.output.write("kubernetes.md", &page)
    }
}
