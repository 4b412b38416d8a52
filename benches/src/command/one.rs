//! `one`: a single benchmark, for example to attach a profiler.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::Args;
use tokio::runtime::Runtime;

use crate::{
    benchmark::Benchmark,
    load::{Dataset, Keys, Op, Pace, connections},
    system::System,
};

/// Measure one operation on one system
#[derive(Args, Debug)]
pub(crate) struct One {
    /// The operation
    #[arg(long)]
    op: Op,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Number of connections (default: as in the full comparison)
    #[arg(long)]
    connections: Option<usize>,
    /// The system to measure
    #[arg(long, default_value = "catena")]
    target: System,
    /// Number of servers
    #[arg(long, default_value_t = 1)]
    members: usize,
    /// Duration of the measurement in seconds
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Duration of the warm-up in seconds
    #[arg(long, default_value_t = 1.0)]
    warm_up_seconds: f64,
    /// Offered load in requests per second (default: closed loop, where each client waits for its
    /// response)
    #[arg(long)]
    rate: Option<f64>,
    /// Number of keys in the store
    #[arg(long, default_value_t = 10_000)]
    keys: usize,
    /// Size of a value in bytes
    #[arg(long, default_value_t = 256)]
    value_bytes: usize,
    /// Server program to use instead of building or downloading one
    #[arg(long)]
    program: Option<PathBuf>,
    /// Print the results as JSON
    #[arg(long)]
    json: bool,
}

impl One {
    /// Runs the benchmark on a new cluster and prints the results.
    pub(crate) fn run(self) -> Result<()> {
        ensure!(
            self.target.answers(self.op),
            "the baseline does not support this operation"
        );

        let runtime = Runtime::new()?;
        let program = self
            .program
            .map_or_else(|| self.target.program(), |program| Ok(Some(program)))?;
        let running = runtime.block_on(self.target.start(self.members, program))?;
        let (addresses, servers) = (running.addresses()?, running.servers()?);

        let dataset = Dataset {
            keys: Keys {
                prefix: "bench/",
                count: self.keys,
            },
            value_bytes: self.value_bytes,
        };
        if self.target != System::Baseline {
            let written = dataset.write(&addresses, &servers);
            written.context("writing the keys")?;
        }

        let benchmark = Benchmark {
            op: self.op,
            clients: self.clients,
            connections: self.connections.unwrap_or(connections(self.clients)),
            pace: self
                .rate
                .map_or(Pace::Closed, |per_sec| Pace::Open { per_sec }),
            warm_up: Duration::from_secs_f64(self.warm_up_seconds),
            length: Duration::from_secs_f64(self.seconds),
        };
        eprintln!("{} of {servers}", self.target.title());

        let about = (self.target, self.members);
        let figures = benchmark.measure(about, &dataset, &addresses, &servers)?;
        if self.json {
            println!("{}", serde_json::to_string_pretty(&figures)?);
        } else {
            println!("{figures}");
        }
        Ok(())
    }
}
