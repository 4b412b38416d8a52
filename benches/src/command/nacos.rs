//! `nacos`: Catena compared with the server of Nacos, for clients of version 2 and later.

use std::{env, fs, path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use clap::Args;
use framework::{
    NacosClient, Tool, eventually,
    programs::{NacosServer, rerun_in_network_namespace},
};
use serde_json::json;

use crate::{
    machine::Machine,
    nacos::{Figures, SERVICES_PER_CONNECTION, measure},
    process::{Servers, allow_files},
    program,
};

/// The instances that a connection has in each of its services: the usual load, and ten times as many.
const SCALES: [u16; 2] = [1, 10];

const CATENA_GRPC: &str = "127.0.0.1:9848";

/// Time limit for the start of Catena.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Compare memory, CPU time and the delay of pushes with the server of Nacos
#[derive(Args, Debug)]
pub(crate) struct Nacos {
    /// Number of connections; each registers 10 instances, and later 100
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(10..=1400))]
    connections: u16,
    /// Directory for the report
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/results"))]
    output: PathBuf,
}

impl Nacos {
    /// Prints the report, and writes it to `nacos.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let (catena, java) = (program::of_working_tree()?, NacosServer::install()?);
        if let Some(mut command) = rerun_in_network_namespace()? {
            let status = command
                .args(env::args_os().skip(1))
                .env("CATENA_BINARY", catena)
                .status()?;
            ensure!(status.success(), "the benchmark has failed");
            return Ok(());
        }
        let Machine {
            commit, cpu, cores, ..
        } = Machine::detect()?;
        let connections = self.connections;
        allow_files(2 * u64::from(connections) + 1000)?;
        let mut rows = String::new();
        for scale in SCALES {
            let theirs = {
                let nacos = NacosServer::start(&java).await?;
                measure(
                    NacosServer::GRPC,
                    &Servers::new(vec![nacos.running.id()]),
                    connections,
                    scale,
                )
                .await?
            };
            let ours = measure_catena(&Tool::new(catena.clone()), connections, scale).await?;
            let instances = usize::from(connections) * usize::from(SERVICES_PER_CONNECTION * scale);
            for ((title, theirs), (_, ours)) in theirs.rows().into_iter().zip(ours.rows()) {
                rows += &format!(
                    "| {instances} | {title} | {theirs:.1} | {ours:.1} | {:.2} |\n",
                    ours / theirs
                );
            }
        }
        let out = format!(
            "# In place of Nacos\n\n\
             Commit {commit}, {cpu} ({cores} cores, shared with the clients).\n\n\
             Nacos 3.1.0 runs standalone, with Java's default heap. Catena is one process with a member and a gateway. Neither checks tokens.\n\
             Each of {connections} gRPC connections registers instances in {SERVICES_PER_CONNECTION} of {connections} services, queries services after a warm-up, and\n\
             subscribes to one further service. A change of that service is timed from its request to the last subscriber; the figure is the median.\n\n\
             | instances | | Nacos | Catena | Catena ÷ Nacos |\n|--:|---|--:|--:|--:|\n{rows}"
        );
        fs::create_dir_all(&self.output)?;
        fs::write(self.output.join("nacos.md"), &out)?;
        println!("{out}\nwritten to {}", self.output.display());
        Ok(())
    }
}

async fn measure_catena(catena: &Tool, connections: u16, scale: u16) -> Result<Figures> {
    let dir = tempfile::tempdir()?;
    let data = format!("--data-dir={}", dir.path().display());
    let running = catena.spawn(&["run", "gateway", "--nacos", "--registry=embedded", &data])?;
    eventually("Catena is ready", START_TIMEOUT, async || {
        let client = NacosClient::connect(CATENA_GRPC, json!({})).await?;
        client.ok("ServiceList", json!({})).await
    })
    .await?;
    measure(
        CATENA_GRPC,
        &Servers::new(vec![running.id()]),
        connections,
        scale,
    )
    .await
}
