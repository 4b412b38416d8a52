//! A CPU quota for processes, by a control group (cgroup v1 or v2).

use std::{
    fs, io,
    path::{Path, PathBuf},
    process,
    sync::atomic::{AtomicU32, Ordering},
    thread,
    time::Duration,
};

/// Period of the quota in microseconds: Linux's default.
const PERIOD_MICROS: u64 = 100_000;

/// Mount point of the control groups.
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Prefix of the names of the groups. The robustness suite removes groups with this prefix that an
/// earlier process has left.
const NAME_PREFIX: &str = "catena-test-";

/// A control group with a CPU quota. Dropping it moves the processes to the root group and removes
/// the group.
#[derive(Debug)]
pub struct CpuQuota {
    dir: PathBuf,
    /// The root group.
    parent: PathBuf,
    pids: Vec<u32>,
}

impl CpuQuota {
    /// Moves processes into a new group that together may use `percent` of one CPU.
    pub fn new(pids: &[u32], percent: u64) -> io::Result<Self> {
        let root = Path::new(CGROUP_ROOT);
        let unified = root.join("cgroup.controllers").exists();
        let parent = if unified {
            root.to_owned()
        } else {
            root.join("cpu")
        };

        if unified {
            fs::write(root.join("cgroup.subtree_control"), "+cpu")?;
        }
        static NEXT: AtomicU32 = AtomicU32::new(0);

        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let dir = parent.join(format!("{NAME_PREFIX}{}-{number}", process::id()));
        fs::create_dir(&dir)?;

        let mut group = Self {
            dir,
            parent,
            pids: Vec::new(),
        };

        let quota = PERIOD_MICROS * percent / 100;
        if unified {
            group.set("cpu.max", &format!("{quota} {PERIOD_MICROS}"))?;
        } else {
            group.set("cpu.cfs_period_us", &PERIOD_MICROS.to_string())?;
            group.set("cpu.cfs_quota_us", &quota.to_string())?;
        }

        for pid in pids {
            group.set("cgroup.procs", &pid.to_string())?;
            group.pids.push(*pid);
        }
        Ok(group)
    }

    /// The number of periods in which the group was throttled: proof that the quota had an effect.
    pub fn throttled(&self) -> io::Result<u64> {
        let stat = fs::read_to_string(self.dir.join("cpu.stat"))?;
        let line = stat
            .lines()
            .find_map(|line| line.strip_prefix("nr_throttled "));
        Ok(line.and_then(|count| count.parse().ok()).unwrap_or(0))
    }

    fn set(&self, file: &str, value: &str) -> io::Result<()> {
        fs::write(self.dir.join(file), value)
    }
}

impl Drop for CpuQuota {
    fn drop(&mut self) {
        for pid in &self.pids {
            // Fails if the process has ended.
            let _gone = fs::write(self.parent.join("cgroup.procs"), pid.to_string());
        }
        // The kernel counts a process in its group for a moment after its end.
        for _ in 0..100 {
            if fs::remove_dir(&self.dir).is_ok() {
                return;
            }
            thread::sleep(Duration::from_millis(20));
        }
        eprintln!("cannot remove the control group {}", self.dir.display());
    }
}
