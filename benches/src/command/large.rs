//! `large`: the space and the maintenance of a large store.

use std::{fmt::Write, fs, path::PathBuf};

use anyhow::Result;
use clap::{Args, value_parser};

use crate::{
    large_store::{Contents, LargeStore, Results, join, maintenance},
    machine::Machine,
    system::System,
};

/// The sizes of values whose disk space is compared. etcd fills its pages best at 1,950 and 8,050 bytes.
const VALUE_BYTES: [usize; 10] = [
    100, 500, 1000, 1950, 4100, 8050, 17_000, 70_000, 300_000, 1_000_000,
];

const HEADER: &str = "| Catena | etcd 3.7.1 | ratio |\n|---|--:|--:|--:|\n";

const METHOD: &str = "\
Each figure is one run on one member, which etcd's `benchmark` has filled. The files are in the page cache. Disk space counts the allocated
blocks of all files in `member/snap`, and memory is `RssAnon`. Half of the keys are overwritten before the compaction. The p99 is that of 50
puts per second, of which none waits for another; a put that fails counts with the time until its failure.";

/// Compare large stores in Catena and in etcd 3.7.1
#[derive(Args, Debug)]
pub(crate) struct Large {
    /// Number of values of 3 kB; the other stores are scaled with it
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(20_000..))]
    keys: u32,
    /// Directory for the report
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/results"))]
    output: PathBuf,
}

impl Large {
    /// Prints the report, and writes it to `large.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let Machine {
            commit, cpu, cores, ..
        } = Machine::detect()?;
        let mut report =
            format!("# Large stores\n\nCommit {commit}, {cpu} ({cores} cores).\n\n{METHOD}\n");

        let keys = self.keys as usize;
        for (keys, value_bytes) in [(keys, 3000), (keys / 10, 17_000)] {
            let contents = Contents { keys, value_bytes };
            let own = measure(System::Catena, contents).await?;
            let of_etcd = measure(System::Etcd37, contents).await?;
            write!(report, "\n| {keys} values of {value_bytes} bytes {HEADER}")?;
            for ((name, own), (_, of_etcd)) in own.into_iter().zip(of_etcd) {
                report += &row(name, own, of_etcd);
            }
        }
        write!(report, "\n| disk space, MiB {HEADER}")?;

        for value_bytes in VALUE_BYTES {
            let keys = (keys * 60 / value_bytes).min(keys / 20);
            let contents = Contents { keys, value_bytes };
            let own = LargeStore::fill(System::Catena, contents)
                .await?
                .disk_mib()?;

            let of_etcd = LargeStore::fill(System::Etcd37, contents)
                .await?
                .disk_mib()?;
            report += &row(
                &format!("{keys} values of {value_bytes} bytes"),
                own,
                of_etcd,
            );
        }

        fs::create_dir_all(&self.output)?;
        fs::write(self.output.join("large.md"), &report)?;
        println!("{report}\nwritten to {}", self.output.display());
        Ok(())
    }
}

async fn measure(system: System, contents: Contents) -> Result<Results> {
    let mut store = LargeStore::fill(system, contents).await?;
    let mut results = maintenance(&mut store).await?;
    results.extend(join(system, &mut store).await?);
    eprintln!("{}, {contents:?}: {results:.1?}", system.title());
    Ok(results)
}

fn row(name: &str, own: f64, of_etcd: f64) -> String {
    format!(
        "| {name} | {own:.1} | {of_etcd:.1} | {:.2} |\n",
        own / of_etcd
    )
}
