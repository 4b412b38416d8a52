//! `spans`: the collector under a stream of spans.

use std::time::Duration;

use anyhow::Result;
use clap::Args;

use crate::{collector::Collector, machine::Machine, output::Output, program};

/// Send spans to the collector at a fixed rate
#[derive(Args, Debug)]
pub(crate) struct Spans {
    /// Spans per second
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// How long spans are sent, in seconds
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Size limit of the collector's file, in MiB
    #[arg(long, default_value_t = 256)]
    size_mib: u32,
    #[command(flatten)]
    output: Output,
}

impl Spans {
    /// Prints the report, and writes it to `spans.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let machine = Machine::detect()?;
        let (rate, seconds, size_mib) = (self.rate, self.seconds, self.size_mib);
        let collector = Collector::start(&program::of_working_tree()?, size_mib).await?;
        let load = collector.load(rate, seconds).await?;

        let millis = |time: Duration| time.as_millis();
        let out = format!(
            "# Collector\n\n\
             {machine}\n\n\
             For {seconds} s, a service in another language sends {rate} spans per second with OTLP over HTTP. A request has 500 spans, a\n\
             trace 20, and a span 6 attributes. Refused requests are not repeated. The queries run afterwards.\n\n\
             | figure | value |\n|---|--:|\n\
             | accepted spans per second | {:.0} |\n\
             | refused spans | {} |\n\
             | CPU of the collector, in cores | {:.2} |\n\
             | largest size of the file with its WAL | {:.1} of {size_mib} MiB |\n\
             | a search by attribute that reads all spans | {} ms |\n\
             | reading a trace of 10,000 spans | {} ms |\n\
             | printing it with `catena ctl trace` | {} ms |\n",
            load.accepted_per_second,
            load.refused,
            load.cores,
            load.largest_bytes as f64 / f64::from(1 << 20),
            millis(collector.search().await?),
            millis(collector.read_large_trace().await?),
            millis(collector.print_large_trace()?),
        );

        self.output.write("spans.md", &out)
    }
}
