//! `large`: the space and the maintenance of a large store.

use std::fmt::Write;

use anyhow::{Context, Result};
use clap::{Args, value_parser};

use crate::{
    large_store::{Contents, LargeStore, Results, join, maintenance},
    machine::Machine,
    output::Output,
    report::Spread,
    system::System,
};

/// The sizes of values whose disk space is compared. etcd fills its pages best at 1,950 and 8,050 bytes.
const VALUE_BYTES: [usize; 10] = [
    100, 500, 1000, 1950, 4100, 8050, 17_000, 70_000, 300_000, 1_000_000,
];

const HEADER: &str = "| Catena | etcd 3.7.1 | ratio |\n|---|--:|--:|--:|\n";

const METHOD: &str = "\
In each round, etcd's `benchmark` fills one new member of each system. The tables have medians, and the range of the ratios.
The files are in the page cache. Disk space counts the allocated blocks of all files in `member/snap`, and memory is `RssAnon`. Half of the
keys are overwritten before the compaction. The p99 is that of 50 puts per second, of which none waits for another; a put that fails counts
with the time until its failure. The last table has one round for each size.";

/// Compare large stores in Catena and in etcd 3.7.1
#[derive(Args, Debug)]
pub(crate) struct Large {
    /// Number of values of 3 kB; the other stores are scaled with it
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(20_000..))]
    keys: u32,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    #[command(flatten)]
    output: Output,
}

impl Large {
    /// Prints the report, and writes it to `large.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let machine = Machine::detect()?;
        let mut report = format!("# Large stores\n\n{machine}\n\n{METHOD}\n");

        let keys = self.keys as usize;
        for (keys, value_bytes) in [(keys, 3000), (keys / 10, 17_000)] {
            report += &maintenance_table(Contents { keys, value_bytes }, self.rounds).await?;
        }
        report += &space_table(keys).await?;
        self.output.write("large.md", &report)
    }
}

async fn maintenance_table(contents: Contents, rounds: u32) -> Result<String> {
    let mut pairs = Vec::new();
    for _ in 0..rounds {
        let own = measure(System::Catena, contents).await?;
        pairs.push((own, measure(System::Etcd37, contents).await?));
    }

    let Contents { keys, value_bytes } = contents;
    let mut table = format!("\n| {keys} values of {value_bytes} bytes, {rounds} rounds {HEADER}");
    for (row, (name, _)) in pairs[0].0.iter().enumerate() {
        let spread = |figure: fn(f64, f64) -> f64| {
            let values = pairs
                .iter()
                .map(|(own, of_etcd)| figure(own[row].1, of_etcd[row].1));
            Spread::of(values.collect()).context("there is no round")
        };
        let own = spread(|own, _| own)?.median;
        let of_etcd = spread(|_, of_etcd| of_etcd)?.median;
        let ratio = spread(|own, of_etcd| own / of_etcd)?;
        writeln!(table, "| {name} | {own:.1} | {of_etcd:.1} | {ratio} |")?;
    }
    Ok(table)
}

async fn space_table(scale: usize) -> Result<String> {
    let mut table = format!("\n| disk space by size, MiB {HEADER}");
    let mut highest = 0.0_f64;
    for value_bytes in VALUE_BYTES {
        let keys = (scale * 60 / value_bytes).min(scale / 20);
        let contents = Contents { keys, value_bytes };
        let own = LargeStore::fill(System::Catena, contents)
            .await?
            .disk_mib()?;
        let of_etcd = LargeStore::fill(System::Etcd37, contents)
            .await?
            .disk_mib()?;

        let ratio = own / of_etcd;
        highest = highest.max(ratio);
        writeln!(
            table,
            "| {keys} values of {value_bytes} bytes | {own:.1} | {of_etcd:.1} | {ratio:.2} |"
        )?;
    }
    writeln!(table, "| the worst size | | | {highest:.2} |")?;
    Ok(table)
}

async fn measure(system: System, contents: Contents) -> Result<Results> {
    let mut store = LargeStore::fill(system, contents).await?;
    let mut results = maintenance(&mut store).await?;
    results.extend(join(system, &mut store).await?);
    eprintln!("{}, {contents:?}: {results:.1?}", system.title());
    Ok(results)
}
