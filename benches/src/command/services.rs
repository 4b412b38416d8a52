//! `services`: the gateway and the user service compared with minimal servers.

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;

use crate::{
    machine::Machine,
    output::Output,
    services::{Load, Server, ServerMeasurement, Testbed, tables},
};

/// Compare the gateway and the user service with minimal axum and tonic servers
#[derive(Args, Debug)]
pub(crate) struct Services {
    /// Number of concurrent clients
    #[arg(long, default_value_t = 32)]
    clients: usize,
    /// Number of rounds, in each of which all servers are measured
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Duration of each measurement in seconds; a round takes 12 times as long
    #[arg(long, default_value_t = 1.9)]
    seconds: f64,
    #[command(flatten)]
    output: Output,
}

impl Services {
    /// Measures all servers in rounds, prints the tables and writes them to `services.md`.
    pub(crate) fn run(self) -> Result<()> {
        let machine = Machine::detect_with(None)?;
        let testbed = Testbed::start()?;
        let mut results = vec![Vec::new(); testbed.servers.len()];
        for round in 0..self.rounds.max(1) {
            println!("round {} of {}", round + 1, self.rounds.max(1));
            for (server, results) in testbed.servers.iter().zip(&mut results) {
                let measurement = self.measure(server);
                results.push(measurement.with_context(|| server.title.clone())?);
            }
        }

        let out = format!(
            "# Gateway and user service\n\n\
             {machine}\n\n{} clients, {} rounds of {} s for each server.\n\
             {}",
            self.clients,
            self.rounds.max(1),
            self.seconds,
            tables(&testbed.servers, &results),
        );

        self.output.write("services.md", &out)
    }

    fn measure(&self, server: &Server) -> Result<ServerMeasurement> {
        let clients = self.clients;
        let length = Duration::from_secs_f64(self.seconds);
        let warm_up = Load {
            clients,
            length: length / 5,
        };
        warm_up.run(&server.call, server.address)?;

        let before = server.process.sample()?;
        let latencies = Load { clients, length }.run(&server.call, server.address)?;
        let used = before.until(&server.process.sample()?);
        let responses = latencies.len() as f64;
        let millis = |share| latencies.quantile(share).as_secs_f64() * 1e3;
        Ok([
            responses / used.time.as_secs_f64(),
            millis(0.5),
            millis(0.99),
            millis(0.999),
            used.servers.as_secs_f64() * 1e6 / responses,
        ])
    }
}
