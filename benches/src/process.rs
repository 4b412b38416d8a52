//! CPU time and memory of processes.

use std::{
    fmt, fs, thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rustix::{
    process::{Resource, getrlimit, setrlimit},
    time::{ClockId, clock_gettime},
};

/// Interval between checks whether the servers are idle.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Number of consecutive checks that must find the servers idle, because background work is
/// intermittent.
const IDLE_CHECKS: u32 = 3;
/// A server is idle if it uses at most this share of a core.
const IDLE_CPU_SHARE: f64 = 0.08;
/// Time limit for the servers to become idle. Later background work runs during the measurement.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The processes of the servers under test.
#[derive(Clone, Debug)]
pub(crate) struct Servers {
    pids: Vec<u32>,
}

/// CPU time used until a point in time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    /// The time of the sample.
    pub(crate) at: Instant,
    /// CPU time of all servers.
    pub(crate) servers: Duration,
    /// CPU time of this process, the load generator.
    pub(crate) own: Duration,
}

/// CPU time used between two samples.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Used {
    /// Elapsed time.
    pub(crate) time: Duration,
    /// CPU time of all servers.
    pub(crate) servers: Duration,
    /// CPU time of the load generator.
    pub(crate) own: Duration,
}

impl Servers {
    /// Creates the set from process ids.
    pub(crate) fn new(pids: Vec<u32>) -> Self {
        Self { pids }
    }

    /// The CPU time used so far.
    pub(crate) fn sample(&self) -> Result<Sample> {
        let own = clock_gettime(ClockId::ProcessCPUTime);
        let own = Duration::new(own.tv_sec.try_into()?, own.tv_nsec.try_into()?);
        let servers = self.pids.iter().map(|pid| cpu(*pid)).sum::<Result<_>>()?;
        Ok(Sample {
            at: Instant::now(),
            servers,
            own,
        })
    }

    /// Resident memory of all servers, in bytes.
    pub(crate) fn rss_bytes(&self) -> Result<u64> {
        self.memory_bytes("VmRSS:")
    }

    /// Resident memory without file mappings. A store that maps its file into memory has a much
    /// higher total.
    pub(crate) fn anonymous_bytes(&self) -> Result<u64> {
        self.memory_bytes("RssAnon:")
    }

    /// Peak resident memory since the start or since the last [`Servers::reset_peak`].
    pub(crate) fn peak_bytes(&self) -> Result<u64> {
        self.memory_bytes("VmHWM:")
    }

    /// Like [`Servers::peak_bytes`], as PSS: a page that several processes share, such as one of their
    /// program, counts in parts. The system keeps no peak of that, so this takes the present shares.
    pub(crate) fn proportional_peak_bytes(&self) -> Result<u64> {
        let of_others = |pid| {
            let size = |field| memory_bytes(pid, "smaps_rollup", field);
            anyhow::Ok(size("Rss:")?.saturating_sub(size("Pss:")?))
        };
        let of_others: u64 = self
            .pids
            .iter()
            .copied()
            .map(of_others)
            .sum::<Result<_>>()?;
        Ok(self.peak_bytes()?.saturating_sub(of_others))
    }

    /// Resets the peak.
    pub(crate) fn reset_peak(&self) -> Result<()> {
        for pid in &self.pids {
            let path = format!("/proc/{pid}/clear_refs");
            fs::write(&path, "5").context(path)?;
        }
        Ok(())
    }

    /// Waits until the servers are nearly idle, so that background work from an earlier load does
    /// not affect the next measurement. Gives up after a time limit, because some stores always
    /// have background work.
    pub(crate) fn wait_until_idle(&self) -> Result<()> {
        let end = Instant::now() + IDLE_TIMEOUT;
        let mut before = self.sample()?;
        let mut quiet = 0;
        while quiet < IDLE_CHECKS && Instant::now() < end {
            thread::sleep(CHECK_INTERVAL);
            let now = self.sample()?;
            let share = before.until(&now).servers.as_secs_f64() / CHECK_INTERVAL.as_secs_f64();
            quiet = if share <= IDLE_CPU_SHARE {
                quiet + 1
            } else {
                0
            };
            before = now;
        }
        Ok(())
    }

    /// The bytes that the servers have written to disks so far.
    pub(crate) fn written_bytes(&self) -> Result<u64> {
        let written = |pid| {
            let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
            let bytes = io
                .lines()
                .find_map(|line| line.strip_prefix("write_bytes: "));
            Ok(bytes.context("no write_bytes")?.parse::<u64>()?)
        };
        self.pids.iter().map(written).sum()
    }

    /// The number of their open files.
    pub(crate) fn open_files(&self) -> Result<usize> {
        let count = |pid| Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count());
        self.pids.iter().map(count).sum()
    }

    fn memory_bytes(&self, field: &str) -> Result<u64> {
        self.pids
            .iter()
            .map(|pid| memory_bytes(*pid, "status", field))
            .sum()
    }
}

/// Raises the limit of open files for this process and its children to at least `count`.
pub(crate) fn allow_files(count: u64) -> Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= count) {
        return Ok(());
    }
    ensure!(
        limit.maximum.is_none_or(|most| most >= count),
        "cannot open {count} files: the hard limit is {}; raise it with `ulimit -Hn` or use fewer connections",
        limit.maximum.unwrap_or_default()
    );
    limit.current = limit.maximum.or(Some(count));
    Ok(setrlimit(Resource::Nofile, limit)?)
}

/// Prints the process ids, so that a profiler can be attached.
impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {:?}", self.pids)
    }
}

impl Sample {
    /// The CPU time used between this sample and a later one.
    pub(crate) fn until(&self, later: &Sample) -> Used {
        Used {
            time: later.at - self.at,
            servers: later.servers.saturating_sub(self.servers),
            own: later.own.saturating_sub(self.own),
        }
    }
}

/// Reads the process's clock, because `/proc/PID/stat` counts only in steps of 10 ms.
#[cfg(target_os = "linux")]
#[allow(
    unsafe_code,
    reason = "rustix cannot read the clock of another process"
)]
fn cpu(pid: u32) -> Result<Duration> {
    let pid = pid.try_into()?;
    let mut clock = 0;
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };

    // SAFETY: each call only writes to a local variable of the right type.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid, &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    ensure!(is_read, "process {pid} has ended");

    Ok(Duration::new(
        time.tv_sec.try_into()?,
        time.tv_nsec.try_into()?,
    ))
}

#[cfg(not(target_os = "linux"))]
fn cpu(_pid: u32) -> Result<Duration> {
    anyhow::bail!("the benchmarks need Linux")
}

fn memory_bytes(pid: u32, file: &str, field: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/{file}");
    let status = fs::read_to_string(&path).context(path)?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB"));
    let kib = kib.with_context(|| format!("no {field}"))?;
    Ok(kib.trim().parse::<u64>()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_of_this_process_is_reported() {
        let own = Servers::new(vec![std::process::id()]);
        assert!(own.rss_bytes().unwrap() > 100 * 1024);
        let mut block = vec![0_u8; 64 << 20];
        block.iter_mut().step_by(1024).for_each(|byte| *byte = 1);
        assert!(own.anonymous_bytes().unwrap() > 64 << 20);
        drop(std::hint::black_box(block));
        assert!(own.peak_bytes().unwrap() > 64 << 20);
    }

    #[test]
    fn file_limit_cannot_exceed_the_hard_limit() {
        let most = getrlimit(Resource::Nofile).maximum;
        if let Some(most) = most {
            let error = allow_files(most + 1).unwrap_err().to_string();
            assert!(error.contains(&most.to_string()), "{error}");
            allow_files(most).unwrap();
            assert_eq!(getrlimit(Resource::Nofile).current, Some(most));
        }
    }
}
