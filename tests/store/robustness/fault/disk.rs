//! Disks that are full, slow or blocked, and a sync that fails once.

use std::{
    fs,
    io::{ErrorKind, Write},
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use serde_json::json;

use super::{Fault, fault};
use crate::{machine::SyscallInjection, testbed::Testbed};

pub(super) const FAULTS: &[Fault] = &[
    fault!("disk-full", Disks, full),
    fault!("disk-slow", None, slow),
    fault!("disk-stall", Disks, stall),
    fault!("fsync-fails", None, fsync_fails),
];

/// Maximum duration of a full disk; it ends earlier if the member exits.
const FULL_MS: u64 = 8_000;
const CHECK_INTERVAL_MS: u64 = 100;
/// Number of 64 KiB blocks that must not fit on the disk: more than a file system releases when it
/// finds itself full.
const PROBE_BLOCKS: usize = 1024;
/// Duration of the slow disk, and delay of each sync.
const SLOW_MS: u64 = 5_000;
const SLOW_BY_MS: u64 = 200;
/// Duration of the blocked disk.
const STALL_SECONDS: u32 = 4;
/// System calls that make data durable.
const SYNCS: &str = "fsync,fdatasync";
/// Time limit until a delayed call is seen.
const CALLS_TIMEOUT: Duration = Duration::from_secs(30);

/// Fills a disk. The member may exit. It must start again when there is space, and must not have
/// lost anything.
async fn full(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.follower().await?;
    let fault = testbed.begin_fault("disk-full", &[index], &[("ms", json!(FULL_MS))]);
    let mut stopped = None;
    for _ in 0..FULL_MS / CHECK_INTERVAL_MS {
        testbed.disks[index].fill().await?;
        testbed.sleep_ms(CHECK_INTERVAL_MS).await;
        stopped = testbed.exited(index).await?;
        if stopped.is_some() {
            break;
        }
    }

    let refused = no_space(&testbed.disks[index].mounted())?;
    testbed.disks[index].empty()?;
    if stopped.is_some() {
        testbed.restart(index).await?;
    }

    let state = stopped.unwrap_or_else(|| "it kept running".to_owned());
    testbed.end_fault(
        fault,
        "error of a write by the test; exit status of the member",
        format!("{refused}; {state}"),
    )
}

/// Writes more than fits, and returns the error of the system.
fn no_space(dir: &Path) -> Result<String> {
    let path = dir.join("probe");
    let mut file = fs::File::create(&path).or_else(|error| match error.kind() {
        ErrorKind::StorageFull => fs::File::options().write(true).open("/dev/full"),
        _ => Err(error),
    })?;
    let block = [1_u8; 64 << 10];
    let written = (0..PROBE_BLOCKS).try_for_each(|_| file.write_all(&block));
    // The file may not exist, if there was no space for its name.
    let _ = fs::remove_file(path);
    match written {
        Err(error) if error.kind() == ErrorKind::StorageFull => Ok(error.to_string()),
        Err(error) => Err(error).context("the error does not say that the disk is full"),
        Ok(()) => bail!("the disk is not full after all writes"),
    }
}

async fn slow(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let args = [
        ("ms", json!(SLOW_MS)),
        ("fsync_delay_ms", json!(SLOW_BY_MS)),
    ];
    let fault = testbed.begin_fault("disk-slow", &[index], &args);
    let delay = format!("delay_enter={}", SLOW_BY_MS * 1000);
    let injection =
        SyscallInjection::attach(testbed.work.path(), testbed.pid(index)?, SYNCS, &delay).await?;
    testbed.sleep_ms(SLOW_MS).await;
    injection.wait_for_calls(1, CALLS_TIMEOUT).await?;
    let changed = injection.detach().await?;
    testbed.end_fault(fault, "delayed syncs", changed)
}

async fn stall(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let pid = testbed.pid(index)?;
    let fault = testbed.begin_fault("disk-stall", &[index], &[("s", json!(STALL_SECONDS))]);
    let blocked = stall_disk(testbed, index, pid).await?;
    testbed.end_fault(fault, "checks at which a thread was in state D", blocked)
}

/// Blocks the disk. Returns how often a thread of the member was found waiting for it.
async fn stall_disk(testbed: &Testbed, index: usize, pid: u32) -> Result<u64> {
    let mut blocked = 0;
    let stalled = testbed.disks[index].stall(STALL_SECONDS);
    tokio::pin!(stalled);
    loop {
        tokio::select! {
            ended = &mut stalled => return ended.map(|()| blocked),
            () = testbed.sleep_ms(50) => blocked += u64::from(has_blocked_thread(pid)),
        }
    }
}

/// Whether a thread of the process is in uninterruptible sleep (state D).
fn has_blocked_thread(pid: u32) -> bool {
    let tasks = fs::read_dir(format!("/proc/{pid}/task"));
    tasks.into_iter().flatten().flatten().any(|task| {
        fs::read_to_string(task.path().join("stat")).is_ok_and(|stat| stat.contains(") D "))
    })
}

/// Lets one sync fail. After that the member must not acknowledge anything and must exit, because
/// the kernel may have dropped the data.
async fn fsync_fails(testbed: &mut Testbed) -> Result<()> {
    let index = match testbed.random_below(0..2) {
        0 => testbed.leader().await?,
        _ => testbed.follower().await?,
    };
    let fault = testbed.begin_fault("fsync-fails", &[index], &[("error", json!("EIO"))]);
    let what = "error=EIO:when=1";
    let injection =
        SyscallInjection::attach(testbed.work.path(), testbed.pid(index)?, SYNCS, what).await?;

    let status = testbed
        .wait_exit(index)
        .await
        .context("the member did not exit after a failed sync")?;
    let changed = injection.detach().await?;
    testbed.restart(index).await?;
    testbed.end_fault(
        fault,
        "failed syncs; exit status",
        format!("{changed}; {status}"),
    )
}
