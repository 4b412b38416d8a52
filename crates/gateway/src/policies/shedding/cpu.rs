//! [`CpuMeter`]: measures the usage of the CPUs that this process may use.
//!
//! If the process is in a control group (cgroup v1 or v2) with a CPU quota, as in most containers,
//! the usage is relative to that quota. Otherwise it is that of all CPUs of the host. Without
//! `/proc`, as on macOS, only the CPU time of this process counts.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

/// Measures the CPUs.
pub(super) struct CpuMeter {
    source: Source,
    last: Option<Reading>,
}

enum Source {
    /// A control group with a quota.
    Group {
        /// The file whose first number is the CPU time that was used.
        usage: PathBuf,
        /// Units of the number in `usage` per second: 1e6 in cgroup v2, and 1e9 in v1.
        units_per_sec: f64,
        /// The quota, in CPUs.
        cpus: f64,
        start: Instant,
    },
    /// All CPUs: the file `/proc/stat`.
    Host(PathBuf),
    /// The share of this process in all CPUs.
    Process { cpus: f64, start: Instant },
}

/// CPU time since a fixed moment. Its unit depends on the source.
#[derive(Clone, Copy)]
struct Reading {
    busy: f64,
    total: f64,
}

impl CpuMeter {
    pub(super) fn new() -> Self {
        Self::with_root(Path::new("/"))
    }

    /// Reads the files below this root directory.
    fn with_root(root: &Path) -> Self {
        let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
        let group = groups.lines().find_map(|line| group_with_quota(root, line));
        Self {
            source: group.unwrap_or_else(|| Source::without_quota(root.join("proc/stat"))),
            last: None,
        }
    }

    /// The usage since the last call, from 0 to 1. `None` for the first call, and if the
    /// files cannot be read.
    pub(super) fn usage(&mut self) -> Option<f64> {
        let now = self.source.read()?;
        let last = self.last.replace(now)?;
        let total = now.total - last.total;
        (total > 0.0).then(|| ((now.busy - last.busy) / total).clamp(0.0, 1.0))
    }
}

impl Source {
    fn without_quota(stat: PathBuf) -> Self {
        if stat.exists() {
            return Self::Host(stat);
        }
        Self::Process {
            cpus: std::thread::available_parallelism().map_or(1.0, |cpus| cpus.get() as f64),
            start: Instant::now(),
        }
    }

    fn read(&self) -> Option<Reading> {
        match self {
            Self::Group {
                usage,
                units_per_sec,
                cpus,
                start,
            } => Some(Reading {
                busy: numbers(usage)?.first()? / units_per_sec,
                total: start.elapsed().as_secs_f64() * cpus,
            }),
            Self::Process { cpus, start } => Some(Reading {
                busy: catena_util::platform::cpu_seconds(),
                total: start.elapsed().as_secs_f64() * cpus,
            }),
            Self::Host(stat) => {
                // user, nice, system, idle, iowait, irq, softirq, steal; user includes the guests.
                let times = numbers(stat)?;
                let times = times.get(..8)?;
                let total: f64 = times.iter().sum();
                Some(Reading {
                    busy: total - times[3] - times[4],
                    total,
                })
            }
        }
    }
}

/// The numbers in the first line of a file, without the words between them.
fn numbers(path: &Path) -> Option<Vec<f64>> {
    let text = fs::read_to_string(path).ok()?;
    let words = text.lines().next()?.split_whitespace();
    Some(words.filter_map(|word| word.parse().ok()).collect())
}

/// The control group of a line in `/proc/self/cgroup`, or the nearest group above it, that has a
/// CPU quota. A line is `0::/path` for version 2, or `4:cpu,cpuacct:/path` for version 1.
fn group_with_quota(root: &Path, line: &str) -> Option<Source> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (controllers, path) = (fields.next()?, fields.next()?.trim_start_matches('/'));
    let mount = root.join("sys/fs/cgroup");
    let is_v1 = controllers.split(',').any(|name| name == "cpu");

    // The path and its parents up to the root are tried. In a container, the path can be that of the
    // host, while the container's group is mounted as the root.
    let mut groups = Path::new(path).ancestors();
    groups.find_map(|path| match controllers {
        "" => {
            let dir = mount.join(path);
            // `150000 100000`, or `max 100000` without a quota.
            let quota = numbers(&dir.join("cpu.max"))?;
            let [quota, period] = quota[..] else {
                return None;
            };
            Some(Source::Group {
                usage: dir.join("cpu.stat"),
                units_per_sec: 1e6,
                cpus: quota / period,
                start: Instant::now(),
            })
        }
        _ if is_v1 => {
            let dir = mount.join("cpu").join(path);
            // -1 without a quota.
            let quota = *numbers(&dir.join("cpu.cfs_quota_us"))?.first()?;
            let period = *numbers(&dir.join("cpu.cfs_period_us"))?.first()?;
            (quota > 0.0).then(|| Source::Group {
                usage: mount.join("cpuacct").join(path).join("cpuacct.usage"),
                units_per_sec: 1e9,
                cpus: quota / period,
                start: Instant::now(),
            })
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn write(root: &TempDir, files: &[(&str, &str)]) {
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }

    /// The quota in CPUs; `None` if the host counts.
    fn quota(files: &[(&str, &str)]) -> Option<f64> {
        let root = tempfile::tempdir().unwrap();
        write(&root, files);
        match CpuMeter::with_root(root.path()).source {
            Source::Group { cpus, .. } => Some(cpus),
            Source::Host(_) | Source::Process { .. } => None,
        }
    }

    #[test]
    fn the_quota_of_the_control_group_is_found() {
        for (files, expected) in [
            (
                &[
                    ("proc/self/cgroup", "0::/a/b\n"),
                    ("sys/fs/cgroup/a/b/cpu.max", "150000 100000\n"),
                ][..],
                Some(1.5),
            ),
            (
                &[
                    ("proc/self/cgroup", "0::/a/b\n"),
                    ("sys/fs/cgroup/a/b/cpu.max", "max 100000\n"),
                    ("sys/fs/cgroup/a/cpu.max", "50000 100000\n"),
                ],
                Some(0.5),
            ),
            (
                &[
                    ("proc/self/cgroup", "0::/docker/1234\n"),
                    ("sys/fs/cgroup/cpu.max", "50000 100000\n"),
                ],
                Some(0.5),
            ),
            (
                &[
                    ("proc/self/cgroup", "0::/\n"),
                    ("sys/fs/cgroup/cpu.max", "max 100000\n"),
                ],
                None,
            ),
            (
                &[
                    ("proc/self/cgroup", "5:memory:/a\n4:cpu,cpuacct:/a\n0::/\n"),
                    ("sys/fs/cgroup/cpu/a/cpu.cfs_quota_us", "200000\n"),
                    ("sys/fs/cgroup/cpu/a/cpu.cfs_period_us", "100000\n"),
                ],
                Some(2.0),
            ),
            (
                &[
                    ("proc/self/cgroup", "4:cpu,cpuacct:/\n"),
                    ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n"),
                    ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"),
                ],
                None,
            ),
            (&[], None),
        ] {
            assert_eq!(quota(files), expected, "{files:?}");
        }
    }

    #[test]
    fn without_proc_this_process_is_measured() {
        let root = tempfile::tempdir().unwrap();
        let mut meter = CpuMeter::with_root(root.path());
        assert_eq!(meter.usage(), None);
        assert!((0..1_000_000).any(|_| meter.usage() > Some(0.0)));
    }

    #[test]
    fn usage_is_measured_between_two_calls() {
        let root = tempfile::tempdir().unwrap();
        let stat = |times: &str| write(&root, &[("proc/stat", &format!("cpu  {times}\ncpu0 1\n"))]);
        stat("10 0 10 70 10 0 0 0 5 0");
        let mut meter = CpuMeter::with_root(root.path());
        assert_eq!(meter.usage(), None);
        stat("60 5 20 90 20 0 5 0 9 0");
        assert_eq!(meter.usage(), Some(0.7));
        // Nothing has changed.
        assert_eq!(meter.usage(), None);
    }
}
