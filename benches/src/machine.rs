//! The machine of a run and the latency of its disk.

use std::{
    fs::{self, File},
    io::Write,
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::histogram::Histogram;

/// The machine of a run.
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
    /// Median time to append and `fdatasync` one block, in microseconds.
    pub(crate) fdatasync_us: f64,
}

impl Machine {
    /// Collects the data of the current machine.
    pub(crate) fn detect() -> Result<Self> {
        let cpus = fs::read_to_string("/proc/cpuinfo")?;
        let cpu = cpus
            .lines()
            .find_map(|line| line.strip_prefix("model name"));
        let cpu = cpu
            .unwrap_or("unknown")
            .trim_start_matches(['\t', ':', ' ']);

        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
        Ok(Self {
            cpu: cpu.to_owned(),
            cores: thread::available_parallelism()?.get(),
            kernel: kernel.trim().to_owned(),
            commit: framework::commit()?,
            fdatasync_us: fdatasync()?.as_secs_f64() * 1e6,
        })
    }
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
