//! `soak`: an hour of mixed load, in which members are killed.

use std::{
    fmt::{self, Write},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use crate::{
    histogram::Histogram,
    machine::Machine,
    output::Output,
    process::Servers,
    program,
    report::Spread,
    soak::{Soak, Work},
    system::System,
    up::Up,
};

/// Load `catena up` for an hour, and kill a member in each part
#[derive(Args, Debug)]
pub(crate) struct SoakRun {
    /// Number of parts
    #[arg(long, default_value_t = 15, value_parser = value_parser!(u32).range(3..))]
    parts: u32,
    /// Length of each part
    #[arg(long, default_value_t = 240, value_parser = value_parser!(u32).range(30..))]
    seconds: u32,
    #[command(flatten)]
    output: Output,
}

impl SoakRun {
    /// Prints the report, and writes it to `soak.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let machine = Machine::detect()?;
        let etcd = System::Etcd37
            .start_cluster(1, System::Etcd37.program()?, &[])
            .await?;
        let up = Up::start(&program::of_working_tree()?, &[]).await?;
        let soak = Soak::new(up, etcd.endpoints()).await?;

        // The processes in the order of their starts.
        let mut pids = soak.up.pids();
        let survivor = Servers::new(pids[..1].to_vec());
        let mut parts = Vec::new();
        for number in 0..self.parts {
            let victim = pids.get(1).and_then(|pid| Pid::from_raw(pid.cast_signed()));
            let victim = victim.context("a member has not returned")?;
            let latencies = self.load_and_kill(&soak, number, victim).await?;

            let running = soak.up.pids();
            pids.retain(|pid| running.contains(pid));
            let restarted = Vec::from_iter(running.into_iter().filter(|pid| !pids.contains(pid)));
            pids.extend(restarted);

            let part = Part {
                minute: (number + 1) * self.seconds / 60,
                survivor: Resources::of(&survivor)?,
                all: Resources::of(&soak.up.members())?,
                latencies,
            };
            println!("{part}");
            parts.push(part);
        }
        self.output
            .write("soak.md", &self.report(&machine, &parts)?)
    }

    /// Runs one part. Returns the latencies in the order of [`Work::ALL`].
    async fn load_and_kill(
        &self,
        soak: &Arc<Soak>,
        part: u32,
        victim: Pid,
    ) -> Result<Vec<Histogram>> {
        soak.compact().await?;
        let start = Instant::now();
        let loads = Work::ALL.map(|(work, _, rate)| {
            let count = rate * self.seconds;
            let numbers = part * count..(part + 1) * count;
            tokio::spawn(soak.clone().load(work, rate, numbers, start))
        });

        sleep(Duration::from_secs(self.seconds.into()) / 3).await;
        kill_process(victim, Signal::KILL)?;

        let mut latencies = Vec::new();
        for load in loads {
            latencies.push(load.await??);
        }
        Ok(latencies)
    }

    fn report(&self, machine: &Machine, parts: &[Part]) -> Result<String> {
        let titles = Work::ALL
            .map(|(_, title, rate)| format!("{title}, {rate}/s"))
            .join(" | ");
        let rows = Vec::from_iter(parts.iter().map(Part::to_string)).join("\n");
        Ok(format!(
            "# An hour with killed members

{machine}

`catena up` runs three members with all services. Each part of {} s begins with a compaction. Then one of two members gets SIGKILL, and is
restarted. The third runs throughout. Anonymous memory and open files are those of the third member and of all three, at the end of a part.
A request that fails is repeated, and the run ends if it fails for a minute. Latencies are p50 / p99 / the maximum in ms, from the time when
a request was due; that of an order lasts until its confirmation.

The control is a put to one member of etcd 3.7.1, which has no other load, and shares the processors and the disk. If Catena's latencies rise
and the control's do not, Catena is the cause.

| minute | memory, MiB | open files | {titles} |
|--:|--:|--:|{}
{rows}

Caches fill in the first third of the run. Growth compares the parts of the last third with the median of the third before it.

| figure | growth |
|---|--:|
{}",
            self.seconds,
            "--:|".repeat(Work::ALL.len()),
            growth_rows(parts)?,
        ))
    }
}

struct Resources {
    memory_mib: f64,
    open_files: f64,
}

impl Resources {
    fn of(servers: &Servers) -> Result<Self> {
        Ok(Self {
            memory_mib: (servers.anonymous_bytes()? >> 20) as f64,
            open_files: servers.open_files()? as f64,
        })
    }
}

/// The results of one part. They are displayed as a row of the report.
struct Part {
    minute: u32,
    survivor: Resources,
    all: Resources,
    latencies: Vec<Histogram>,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "| {} |", self.minute)?;
        write!(
            f,
            " {} / {} |",
            self.survivor.memory_mib, self.all.memory_mib
        )?;
        write!(
            f,
            " {} / {} |",
            self.survivor.open_files, self.all.open_files
        )?;
        for histogram in &self.latencies {
            let [p50, p99, max] =
                [0.5, 0.99, 1.0].map(|share| histogram.quantile(share).as_secs_f64() * 1e3);
            write!(f, " {p50:.1} / {p99:.0} / {max:.0} |")?;
        }
        Ok(())
    }
}

fn growth_rows(parts: &[Part]) -> Result<String> {
    let mut rows = String::new();
    let memory = growth(parts, |part| part.survivor.memory_mib)?;
    writeln!(rows, "| memory of the third member | {memory} |")?;
    let files = growth(parts, |part| part.survivor.open_files)?;
    writeln!(rows, "| its open files | {files} |")?;

    for (index, (_, title, _)) in Work::ALL.iter().enumerate() {
        let p50 = growth(parts, |part| {
            part.latencies[index].quantile(0.5).as_secs_f64()
        })?;
        writeln!(rows, "| p50: {title} | {p50} |")?;
    }
    Ok(rows)
}

fn growth(parts: &[Part], figure: impl Fn(&Part) -> f64) -> Result<Spread> {
    let mut thirds = parts
        .rchunks(parts.len() / 3)
        .filter_map(|third| Spread::of(third.iter().map(&figure).collect()));
    let (last, middle) = thirds
        .next()
        .zip(thirds.next())
        .context("there are too few parts")?;
    Ok(last.relative_to(middle.median))
}
