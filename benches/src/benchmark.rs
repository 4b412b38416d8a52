//! A single benchmark: one operation, performed by a number of clients on running servers.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::{
    load::{Dataset, Load, Op, Outcome, Pace, Stop},
    process::Servers,
    system::System,
};

/// What to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Benchmark {
    /// The operation.
    pub(crate) op: Op,
    /// Number of concurrent clients.
    pub(crate) clients: usize,
    /// Number of connections that the clients share.
    pub(crate) connections: usize,
    /// Closed or open loop.
    pub(crate) pace: Pace,
    /// Time before the measurement.
    pub(crate) warm_up: Duration,
    /// Duration of the measurement.
    pub(crate) length: Duration,
}

/// The results of one benchmark in one round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Measurement {
    /// The system under test.
    #[serde(rename = "subject")]
    pub(crate) system: System,
    /// Number of servers.
    pub(crate) members: usize,
    /// The operation.
    pub(crate) op: Op,
    /// Number of concurrent clients.
    pub(crate) clients: usize,
    /// The offered load in requests per second, in an open loop.
    pub(crate) offered_per_sec: Option<f64>,
    /// Requests that were due but not sent by the end, in an open loop.
    pub(crate) late: u64,
    /// Throughput in responses per second.
    pub(crate) answered_per_sec: f64,
    /// Median latency in microseconds.
    pub(crate) p50_us: f64,
    /// 99th percentile of the latency in microseconds.
    pub(crate) p99_us: f64,
    /// 99.9th percentile of the latency in microseconds.
    pub(crate) p999_us: f64,
    /// CPU time of all servers per response, in microseconds.
    pub(crate) server_cpu_us: f64,
    /// CPU time of the load generator per response, in microseconds.
    pub(crate) generator_cpu_us: f64,
    /// Resident memory of all servers at the end.
    pub(crate) rss_bytes: u64,
}

impl Benchmark {
    /// Runs the benchmark. Fails if any response is an error, because the result would not be
    /// comparable.
    pub(crate) fn measure(
        &self,
        (system, members): (System, usize),
        dataset: &Dataset,
        addresses: &[SocketAddr],
        servers: &Servers,
    ) -> Result<Measurement> {
        let (op, clients) = (self.op, self.clients);
        let mut workload = op.workload(dataset, clients, addresses, servers)?;

        let load = Load {
            clients,
            connections: self.connections,
            pace: self.pace,
            warm_up: self.warm_up,
            stop: Stop::After(self.length),
        };
        let outcome = load.run(&mut *workload, addresses, servers)?;
        let (errors, answers) = (outcome.errors, outcome.answers);
        ensure!(errors == 0, "{errors} of {answers} responses are errors");
        ensure!(answers > 0, "no response was received");

        let offered_per_sec = match self.pace {
            Pace::Closed => None,
            Pace::Open { per_sec } => Some(per_sec),
        };
        let about = (system, members, op, clients);
        Ok(Measurement::new(about, offered_per_sec, &outcome))
    }
}

impl Measurement {
    fn new(
        (system, members, op, clients): (System, usize, Op, usize),
        offered_per_sec: Option<f64>,
        outcome: &Outcome,
    ) -> Self {
        let micros = |share| outcome.latencies.quantile(share).as_secs_f64() * 1e6;
        Self {
            system,
            members,
            op,
            clients,
            offered_per_sec,
            late: outcome.late,
            answered_per_sec: outcome.per_sec(),
            p50_us: micros(0.5),
            p99_us: micros(0.99),
            p999_us: micros(0.999),
            server_cpu_us: outcome.server_micros(),
            generator_cpu_us: outcome.generator_micros(),
            rss_bytes: outcome.rss_bytes,
        }
    }
}

/// The line that is printed after each benchmark.
impl std::fmt::Display for Measurement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{:<10} {} · {:<21} · {:>4} clients: {:>8.0}/s · p50 {:>7.3} p99 {:>7.3} p99.9 {:>7.3} ms · \
             server {:>6.1} µs · generator {:>4.1} µs · {:>4} MiB",
            self.system.title(),
            self.members,
            self.op.title(),
            self.clients,
            self.answered_per_sec,
            self.p50_us / 1e3,
            self.p99_us / 1e3,
            self.p999_us / 1e3,
            self.server_cpu_us,
            self.generator_cpu_us,
            self.rss_bytes >> 20,
        )?;

        match self.offered_per_sec {
            Some(per_sec) => write!(f, " · {per_sec:.0}/s offered, {} late", self.late),
            None => Ok(()),
        }
    }
}
