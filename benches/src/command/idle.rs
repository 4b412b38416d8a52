//! `idle`: what `catena up` costs without load.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use tokio::time::sleep;

use crate::{
    machine::Machine, output::Output, process::Servers, program, report::Spread, system::System,
    up::Up,
};

/// After its start, `catena up` saves a backup, and sends the spans of the first requests.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// Compare an idle `catena up` with three idle members of etcd 3.7.1
#[derive(Args, Debug)]
pub(crate) struct Idle {
    /// Number of minutes
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    minutes: u32,
    #[command(flatten)]
    output: Output,
}

impl Idle {
    /// Prints the report, and writes it to `idle.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let machine = Machine::detect()?;
        let up = Up::start(&program::of_working_tree()?, &[]).await?;
        let etcd = System::Etcd37.start(3, System::Etcd37.program()?).await?;
        let (members, peers) = (up.members(), etcd.servers()?);
        sleep(SETTLE_TIME).await;

        let lines_before = log_lines(up.dir.path())?;
        let mut minutes = Vec::new();
        for _ in 0..self.minutes {
            minutes.push(Minute::measure(&members, &peers).await?);
        }
        let lines = log_lines(up.dir.path())? - lines_before;
        let mib = members.anonymous_bytes()? >> 20;

        let spread = |figure: fn(&Minute) -> f64| {
            Spread::of(minutes.iter().map(figure).collect()).context("no minute")
        };
        let own = spread(|minute| minute.cpu_ms)?.median;
        let of_etcd = spread(|minute| minute.etcd_cpu_ms)?.median;
        let ratio = spread(|minute| minute.cpu_ms / minute.etcd_cpu_ms)?;
        let rate = spread(|minute| minute.written_kb)?;
        let out = format!(
            "# The idle system

{machine}

| | `catena up` | etcd 3.7.1 | ratio |
|---|--:|--:|--:|
| CPU time, ms per second | {own:.1} | {of_etcd:.1} | {ratio} |
| disk writes, KB per second | {rate:.2} | | |
| log lines | {lines} | | |
| anonymous memory, MiB | {mib} | {} | |

`catena up` runs three members with all services, and etcd runs three members. Both are measured at the same time, for {} minutes that
begin 30 s after the last request. Rates are medians of the minutes (lowest–highest). Disk writes are the processes' `write_bytes`.
",
            peers.anonymous_bytes()? >> 20,
            self.minutes,
        );
        self.output.write("idle.md", &out)
    }
}

/// The rates of one minute, per second.
struct Minute {
    cpu_ms: f64,
    etcd_cpu_ms: f64,
    written_kb: f64,
}

impl Minute {
    async fn measure(catena: &Servers, etcd: &Servers) -> Result<Self> {
        let written = catena.written_bytes()?;
        let own = catena.sample()?;
        let of_etcd = etcd.sample()?;
        sleep(Duration::from_secs(60)).await;

        let own = own.until(&catena.sample()?);
        let of_etcd = of_etcd.until(&etcd.sample()?);
        let written = catena.written_bytes()? - written;
        Ok(Self {
            cpu_ms: 1e3 * own.servers.div_duration_f64(own.time),
            etcd_cpu_ms: 1e3 * of_etcd.servers.div_duration_f64(of_etcd.time),
            written_kb: written as f64 / 1e3 / own.time.as_secs_f64(),
        })
    }
}

fn log_lines(dir: &Path) -> Result<usize> {
    let logs = (1..=3).map(|member| fs::read_to_string(dir.join(format!("infra{member}.log"))));
    logs.map(|log| Ok(log?.lines().count())).sum()
}
