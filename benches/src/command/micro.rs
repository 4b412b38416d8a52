//! `micro`: micro-benchmarks.

use anyhow::Result;
use clap::{Args, ValueEnum};
use tokio::runtime::Runtime;

use crate::{
    machine::Machine,
    micro::{Component, instructions, queue::queue_rate, wal},
    output::Output,
    report::Spread,
};

/// Measure the components of a request separately
#[derive(Args, Debug)]
pub(crate) struct Micro {
    /// Run only this component and print how often it ran. `micro` itself runs this under
    /// callgrind.
    #[arg(long, requires = "times", hide = true)]
    only: Option<Component>,
    /// How often to run it.
    #[arg(long, hide = true)]
    times: Option<u64>,
    #[command(flatten)]
    output: Output,
}

/// Rounds for each component.
const ROUNDS: usize = 5;
/// Iterations per round.
const TIMES: u64 = 200_000;

impl Micro {
    /// Measures all components and the log, prints the tables and writes them to `micro.md`.
    pub(crate) fn run(self) -> Result<()> {
        if let (Some(component), Some(times)) = (self.only, self.times) {
            println!("{}", component.run(times)?.0);
            return Ok(());
        }

        let machine = Machine::detect_with(None)?;
        let mut out = format!("# Micro-benchmarks\n\n{machine}\n");
        out += &components()?;
        let runtime = Runtime::new()?;
        out += &runtime.block_on(log())?;
        out += &format!(
            "\nThe SQL queue on SQLite carries {:.0} messages per second: one task publishes \
             100,000 messages of 500 bytes in batches of 100, while another receives them and \
             commits each batch.\n",
            runtime.block_on(queue_rate())?
        );
        self.output.write("micro.md", &out)
    }
}

/// Time and instructions of each component.
fn components() -> Result<String> {
    let mut out =
        "\n| component | ns: median (lowest–highest) | instructions |\n| --- | --: | --: |\n"
            .to_owned();
    for component in Component::value_variants().iter().copied() {
        let mut nanos = Vec::new();
        for _ in 0..ROUNDS {
            let (times, taken) = component.run(TIMES)?;
            nanos.push(taken.as_secs_f64() * 1e9 / times as f64);
        }

        let counted = instructions(component)?;
        let counted =
            counted.map_or_else(|| "no valgrind".to_owned(), |count| format!("{count:.0}"));
        let nanos = Spread::of(nanos).map_or_else(String::new, |spread| format!("{spread:.0}"));
        eprintln!("{}: {nanos} ns, {counted} instructions", component.title());
        out += &format!("| {} | {nanos} | {counted} |\n", component.title());
    }
    Ok(out)
}

/// The write-ahead log compared with loops that only append and sync.
async fn log() -> Result<String> {
    let mut out = "\n| batch | log, batches/s | append + fdatasync | ratio | append with framing + fdatasync | ratio |\n\
                   | --- | --: | --: | --: | --: | --: |\n"
        .to_owned();
    for bytes in wal::ENTRIES_BYTES {
        for entries in wal::BATCHES {
            let mut rounds = Vec::new();
            for _ in 0..wal::ROUNDS {
                rounds.push(wal::round(entries, bytes).await?);
            }

            let spread = |figure: fn(&wal::Rates) -> f64| {
                Spread::of(rounds.iter().map(figure).collect()).expect("there are rounds")
            };

            let line = format!(
                "| {entries} × {bytes} B | {:.0} | {:.0} | {} | {:.0} | {} |\n",
                spread(|rates| rates.log).median,
                spread(|rates| rates.bare).median,
                spread(|rates| rates.log / rates.bare),
                spread(|rates| rates.framed).median,
                spread(|rates| rates.log / rates.framed),
            );

            eprint!("{line}");
            out += &line;
        }
    }

    let reopened = wal::reopen().await?;
    Ok(out
        + &format!(
            "\nBatches per second that became durable. Each ratio is the log's result divided by the result to the left of the ratio: median (lowest–highest) of {} rounds. With framing, as many bytes are appended as the log writes. Opening a log of 1 GiB takes {:.2} s.\n",
            wal::ROUNDS,
            reopened.as_secs_f64()
        ))
}
