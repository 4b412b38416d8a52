//! `mesh`: the control plane with many services and proxies.

use std::time::Duration;

use anyhow::Result;
use clap::Args;

use crate::{
    machine::Machine,
    mesh::{CALLS, Change, Testbed},
    output::Output,
    program,
};

#[rustfmt::skip]
const CHANGES: [(Change, &str); 5] = [
    (Change::Instance, "a new instance"),
    (Change::Rule, "a new deny rule"),
    (Change::InstanceForAll, "a new instance of the service that all proxies call"),
    (Change::WeightsForAll, "other weights of that service's canary"),
    (Change::RuleForAll, "a new deny rule for all services"),
];

/// Time for the acknowledgements of a change, before the next one.
const PAUSE: Duration = Duration::from_secs(1);

/// Measure the memory of the control plane, and the time in which it delivers a change
#[derive(Args, Debug)]
pub(crate) struct Mesh {
    /// Number of services; each has two proxies
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(30..=5000))]
    services: u16,
    /// How often each change is made
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    #[command(flatten)]
    output: Output,
}

impl Mesh {
    /// Prints the report, and writes it to `mesh.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let machine = Machine::detect()?;
        let (services, rounds) = (usize::from(self.services), self.rounds);
        let mut testbed = Testbed::start(&program::of_working_tree()?, services).await?;

        let mut rows = String::new();
        for (change, title) in CHANGES {
            let (mut times, mut proxies) = (Vec::new(), 0);
            for _ in 0..rounds {
                tokio::time::sleep(PAUSE).await;
                let (count, time) = testbed.measure(change).await?;
                times.push(time.as_millis());
                proxies = count;
            }
            times.sort_unstable();
            let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
            rows += &format!("| {title} | {proxies} | {median} ms | {worst} ms |\n");
        }

        let out = format!(
            "# Control plane of the mesh\n\n\
             {machine}\n\n\
             One control plane serves {services} services with {} simulated proxies, each on its own connection with mutual TLS. A proxy calls\n\
             {CALLS} services. Every service has a canary in one document, and a rule in another. The time runs from the start of the write to\n\
             the store until the last proxy has received the change; a real Envoy then needs time to apply it. Each change is made {rounds} times.\n\n\
             | change | proxies | median | worst |\n|---|--:|--:|--:|\n{rows}\n\
             The resident memory of the control plane was at most {} MB.\n",
            2 * services,
            testbed.control_plane.peak_bytes()? / 1_000_000,
        );

        self.output.write("mesh.md", &out)
    }
}
