//! The circumstances of a run, with which every report begins.

use std::{
    env, fmt,
    fs::{self, File},
    io::Write,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::{histogram::Histogram, program};

/// The machine, the program and the command of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Machine {
    /// Model name of the processor.
    pub(crate) cpu: String,
    /// Number of cores, which servers and load generator share.
    pub(crate) cores: usize,
    /// Version of the kernel.
    pub(crate) kernel: String,
    /// The measured commit of this repository.
    pub(crate) commit: String,
    /// How the measured program was built.
    #[serde(default)]
    pub(crate) build: String,
    /// The arguments of this program, without those that name files.
    #[serde(default)]
    pub(crate) command: String,
    /// Median time to append and `fdatasync` one block, in microseconds.
    pub(crate) fdatasync_us: f64,
}

impl Machine {
    /// Describes a run of [`program::of_working_tree`] on the current machine.
    pub(crate) fn detect() -> Result<Self> {
        Self::detect_with(program::prebuilt())
    }

    /// Describes a run of a prebuilt program, or else of the working tree's code.
    pub(crate) fn detect_with(prebuilt: Option<PathBuf>) -> Result<Self> {
        let cpus = fs::read_to_string("/proc/cpuinfo")?;
        let cpu = cpus
            .lines()
            .find_map(|line| line.strip_prefix("model name"));
        let cpu = cpu
            .unwrap_or("unknown")
            .trim_start_matches(['\t', ':', ' ']);

        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
        let program::Origin { commit, build } = program::origin(prebuilt)?;
        Ok(Self {
            cpu: cpu.to_owned(),
            cores: thread::available_parallelism()?.get(),
            kernel: kernel.trim().to_owned(),
            commit,
            build,
            command: command(),
            fdatasync_us: fdatasync()?.as_secs_f64() * 1e6,
        })
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "Commit {}, {}. Written by `catena-benches {}`.",
            self.commit, self.build, self.command
        )?;
        write!(
            f,
            "{} ({} cores, shared by servers and clients), Linux {}, append + fdatasync {:.0} µs.",
            self.cpu, self.cores, self.kernel, self.fdatasync_us
        )?;
        if cfg!(debug_assertions) {
            write!(f, "\n`catena-benches` itself was not a release build.")?;
        }
        Ok(())
    }
}

fn command() -> String {
    let mut kept = Vec::new();
    for argument in env::args().skip(1) {
        if !argument.contains('/') {
            kept.push(argument);
        } else if !argument.starts_with("--") {
            // The path is the value of the flag before it.
            kept.pop();
        }
    }
    kept.join(" ")
}

/// Blocks that are written to measure the latency of the disk.
const BLOCKS: usize = 500;

fn fdatasync() -> Result<Duration> {
    let dir = tempfile::tempdir()?;
    let mut file = File::create(dir.path().join("blocks"))?;
    let mut taken = Histogram::default();
    for _ in 0..BLOCKS {
        let start = Instant::now();
        file.write_all(&[7; 4096])?;
        file.sync_data()?;
        taken.record(start.elapsed());
    }
    Ok(taken.quantile(0.5))
}
