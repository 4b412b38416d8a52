//! Metrics of the process. Its memory and start time are read from `/proc` on Linux, and from `ps` elsewhere.

use std::{
    fs,
    sync::{Mutex, PoisonError},
};

use catena_util::platform::{self, IS_LINUX, ps};
use prometheus::{Counter, Error, Gauge};

use super::registry::Collectors;

/// Clock ticks per second in `/proc`. Linux uses this value for user space on every architecture.
const TICKS_PER_SEC: f64 = 100.0;

pub(super) const CPU_SECONDS: &str = "process_cpu_seconds_total";

/// The metrics `process_*` and `os_fd_*`.
pub(super) struct Process {
    /// Locked while it is updated, since scrapes can overlap.
    cpu_seconds: Mutex<Counter>,
    resident_bytes: Gauge,
    virtual_bytes: Gauge,
    start_time: Gauge,
    open_fds: Gauge,
    max_fds: Gauge,
    fd_used: Gauge,
    fd_limit: Gauge,
}

impl Process {
    pub(super) fn register(collectors: &Collectors) -> Result<Self, Error> {
        // These have decimals in etcd.
        let gauge = |name, help| collectors.register(Gauge::new(name, help)?);
        let cpu_seconds = Counter::new(
            CPU_SECONDS,
            "Total user and system CPU time spent in seconds.",
        )?;
        Ok(Self {
            cpu_seconds: Mutex::new(collectors.register(cpu_seconds)?),
            resident_bytes: gauge(
                "process_resident_memory_bytes",
                "Resident memory size in bytes.",
            )?,
            virtual_bytes: gauge(
                "process_virtual_memory_bytes",
                "Virtual memory size in bytes.",
            )?,
            start_time: gauge(
                "process_start_time_seconds",
                "Start time of the process since unix epoch in seconds.",
            )?,
            open_fds: gauge("process_open_fds", "Number of open file descriptors.")?,
            max_fds: gauge(
                "process_max_fds",
                "Maximum number of open file descriptors.",
            )?,
            fd_used: gauge("os_fd_used", "The number of used file descriptors.")?,
            fd_limit: gauge("os_fd_limit", "The file descriptor limit.")?,
        })
    }

    pub(super) fn refresh(&self) {
        match IS_LINUX {
            true => self.read_proc(),
            false => self.read_ps(),
        }

        let cpu_seconds = self.cpu_seconds.lock();
        let cpu_seconds = cpu_seconds.unwrap_or_else(PoisonError::into_inner);
        cpu_seconds.inc_by((platform::cpu_seconds() - cpu_seconds.get()).max(0.0));
        drop(cpu_seconds);

        let used = platform::open_files();
        let limit = open_files_max().unwrap_or_default();
        for gauge in [&self.open_fds, &self.fd_used] {
            gauge.set(used as f64);
        }
        for gauge in [&self.max_fds, &self.fd_limit] {
            gauge.set(limit);
        }
    }

    fn read_proc(&self) {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let status = read("/proc/self/status");
        self.resident_bytes.set(kibibytes(&status, "VmRSS:"));
        self.virtual_bytes.set(kibibytes(&status, "VmSize:"));
        if self.start_time.get() == 0.0 {
            let boot = word_after(&read("/proc/stat"), "btime");
            let started = start_after_boot(&read("/proc/self/stat"));
            self.start_time.set(boot + started.unwrap_or_default());
        }
    }

    fn read_ps(&self) {
        let process = ps::this_process().unwrap_or_default();
        self.resident_bytes.set(process.resident_bytes);
        self.virtual_bytes.set(process.virtual_bytes);
        if self.start_time.get() == 0.0 {
            self.start_time.set(process.start_time);
        }
    }
}

/// How many files and connections this process may have open at a time. `None` if that is unknown.
pub fn open_files_max() -> Option<f64> {
    platform::open_files_max().map(|limit| limit as f64)
}

/// The number after `label` at the start of a line; 0 if there is none.
fn word_after(text: &str, label: &str) -> f64 {
    text.lines()
        .find_map(|line| line.strip_prefix(label))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|word| word.parse().ok())
        .unwrap_or_default()
}

fn kibibytes(status: &str, label: &str) -> f64 {
    word_after(status, label) * 1024.0
}

/// Field 22 of `/proc/self/stat`, in seconds. Field 2, the command, is in parentheses and can contain
/// any characters.
fn start_after_boot(stat: &str) -> Option<f64> {
    let (_, from_field_3) = stat.rsplit_once(')')?;
    let ticks: f64 = from_field_3.split_whitespace().nth(22 - 3)?.parse().ok()?;
    Some(ticks / TICKS_PER_SEC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_time_is_parsed_after_any_command_name() {
        let stat = "7 (a) b) c) S 1 7 7 0 -1 4194304 1 2 3 4 150 50 0 0 20 0 1 0 1234 0 0";
        assert_eq!(start_after_boot(stat), Some(12.34));
        assert_eq!(start_after_boot("nonsense"), None);
    }

    #[test]
    fn this_process_is_measured() {
        let registry = crate::metrics::Registry::new().unwrap();
        let text = registry.render().unwrap();
        let value = |name: &str| word_after(&text, &format!("{name} "));
        assert!(value("process_resident_memory_bytes") > 1e6);
        assert!(value("process_open_fds") > 2.0);
        assert!(value("process_start_time_seconds") > 1e9);
        assert!(text.contains("# TYPE process_cpu_seconds_total counter\n"));
    }
}
