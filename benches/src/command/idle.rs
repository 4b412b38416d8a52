//! `idle`: what `catena up` costs without load.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use tokio::time::sleep;

use crate::{
    machine::Machine,
    program,
    report::{Spread, shown},
    system::System,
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
    /// Directory for the report
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/results"))]
    output: PathBuf,
}

impl Idle {
    /// Prints the report, and writes it to `idle.md`.
    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> Result<()> {
        let Machine {
            commit, cpu, cores, ..
        } = Machine::detect()?;
        let up = Up::start(&program::of_working_tree()?, &[]).await?;
        let etcd = System::Etcd37.start(3, System::Etcd37.program()?).await?;
        let (members, peers) = (up.members(), etcd.servers()?);
        sleep(SETTLE_TIME).await;
        let (written, lines) = (members.written_bytes()?, log_lines(up.dir.path())?);
        let mut minutes = Vec::new();
        for _ in 0..self.minutes {
            let before = [members.sample()?, peers.sample()?];
            sleep(Duration::from_secs(60)).await;
            let used = [
                before[0].until(&members.sample()?),
                before[1].until(&peers.sample()?),
            ];
            minutes.push(used.map(|it| 1e3 * it.servers.div_duration_f64(it.time)));
        }
        let spread = |figure: fn(&[f64; 2]) -> f64| {
            Spread::of(minutes.iter().map(figure).collect()).context("no minute")
        };
        let (own, of_etcd, ratio) = (
            spread(|it| it[0])?.median,
            spread(|it| it[1])?.median,
            shown(spread(|it| it[0] / it[1])?),
        );
        let rate = (members.written_bytes()? - written) as f64 / f64::from(60 * self.minutes) / 1e3;
        let (lines, mib) = (
            log_lines(up.dir.path())? - lines,
            members.anonymous_bytes()? >> 20,
        );
        let out = format!(
            "# The idle system

Commit {commit}, {cpu} ({cores} cores).

| | `catena up` | etcd 3.7.1 | ratio |
|---|--:|--:|--:|
| CPU time, ms per second | {own:.1} | {of_etcd:.1} | {ratio} |
| disk writes, KB per second | {rate:.2} | | |
| log lines | {lines} | | |
| anonymous memory, MiB | {mib} | {} | |

`catena up` runs three members with all services, and etcd runs three members. Both are measured at the same time, for {} minutes that
begin 30 s after the last request. CPU time is the median of the minutes (lowest–highest). Disk writes are the processes' `write_bytes`.
",
            peers.anonymous_bytes()? >> 20,
            self.minutes,
        );
        fs::create_dir_all(&self.output)?;
        fs::write(self.output.join("idle.md"), &out)?;
        println!("{out}\nwritten to {}", self.output.display());
        Ok(())
    }
}

fn log_lines(dir: &Path) -> Result<usize> {
    let logs = (1..=3).map(|member| fs::read_to_string(dir.join(format!("infra{member}.log"))));
    logs.map(|log| Ok(log?.lines().count())).sum()
}
