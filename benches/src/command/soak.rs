//! `soak`: an hour of mixed load, in which members are killed.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use crate::{
    machine::Machine,
    process::Servers,
    program,
    soak::{Soak, Work},
    up::Up,
};

/// Load `catena up` for an hour, and kill a member in each part
#[derive(Args, Debug)]
pub(crate) struct SoakRun {
    /// Number of parts
    #[arg(long, default_value_t = 15)]
    parts: u32,
    /// Length of each part
    #[arg(long, default_value_t = 240, value_parser = value_parser!(u32).range(30..))]
    seconds: u32,
    /// Directory for the report
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/results"))]
    output: PathBuf,
}

impl SoakRun {
    /// Prints the report, and writes it to `soak.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let Machine {
            commit, cpu, cores, ..
        } = Machine::detect()?;
        let soak = Soak::new(Up::start(&program::of_working_tree()?, &[]).await?).await?;
        let titles = Work::ALL
            .map(|(_, title, rate)| format!("{title}, {rate}/s"))
            .join(" | ");
        let mut out = format!(
            "# An hour with killed members

Commit {commit}, {cpu} ({cores} cores, shared with the load generator).

`catena up` runs three members with all services. Each part of {} s begins with a compaction. Then one of two members gets SIGKILL, and is
restarted. The third runs throughout. Anonymous memory and open files are those of the third member and of all three, at the end of a part.
A request that fails is repeated, and the run ends if it fails for a minute. Latencies are p50 / p99 / the maximum in ms, from the time when
a request was due; that of an order lasts until its confirmation.

| minute | memory, MiB | open files | {titles} |
|--:|--:|--:|{}
",
            self.seconds,
            "--:|".repeat(Work::ALL.len()),
        );
        // The processes in the order of their starts.
        let mut pids = soak.up.pids();
        let survivor = Servers::new(pids[..1].to_vec());
        for part in 0..self.parts {
            soak.compact().await?;
            let start = Instant::now();
            let loads = Work::ALL.map(|(work, _, rate)| {
                let count = rate * self.seconds;
                tokio::spawn(
                    soak.clone()
                        .load(work, rate, part * count..(part + 1) * count, start),
                )
            });
            sleep(Duration::from_secs(self.seconds.into()) / 3).await;
            let victim = pids.get(1).and_then(|pid| Pid::from_raw(pid.cast_signed()));
            kill_process(victim.context("a member has not returned")?, Signal::KILL)?;
            let mut latencies = Vec::new();
            for load in loads {
                let histogram = load.await??;
                let quantiles =
                    [0.5, 0.99, 1.0].map(|share| histogram.quantile(share).as_secs_f64() * 1e3);
                latencies.push(format!(
                    "{:.1} / {:.0} / {:.0}",
                    quantiles[0], quantiles[1], quantiles[2]
                ));
            }
            let running = soak.up.pids();
            pids.retain(|pid| running.contains(pid));
            let restarted = Vec::from_iter(running.into_iter().filter(|pid| !pids.contains(pid)));
            pids.extend(restarted);
            let all = soak.up.members();
            let row = format!(
                "| {} | {} / {} | {} / {} | {} |\n",
                (part + 1) * self.seconds / 60,
                survivor.anonymous_bytes()? >> 20,
                all.anonymous_bytes()? >> 20,
                survivor.open_files()?,
                all.open_files()?,
                latencies.join(" | "),
            );
            print!("{row}");
            out += &row;
        }
        fs::create_dir_all(&self.output)?;
        fs::write(self.output.join("soak.md"), &out)?;
        println!("\n{out}\nwritten to {}", self.output.display());
        Ok(())
    }
}
