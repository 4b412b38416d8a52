//! Jumps of the wall clock while a member runs. The monotonic clock is not affected, as when the
//! date of a machine is set.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Fault, fault, maintenance::defragment_one};
use crate::testbed::Testbed;

pub(super) const FAULTS: &[Fault] = &[fault!("clock-jump", None, jump).catena_only()];

/// Offsets of the wall clock, applied one after another. The last one sets it right again.
const JUMPS_SECONDS: [i64; 4] = [3600, -3600, 20, 0];
/// Duration of each offset.
const OFFSET_MS: u64 = 1_000;

async fn jump(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let file = testbed.work.path().join("clock");
    fs::write(&file, "+0")?;
    testbed.cluster.members[index].terminate()?;
    testbed.wait_exit(index).await?;

    let mut launcher = testbed.cluster.members[index].launcher().to_vec();
    launcher.extend([
        "env".to_owned(),
        format!("LD_PRELOAD={}", framework::programs::faketime_library()?),
        format!("FAKETIME_TIMESTAMP_FILE={}", file.display()),
        "FAKETIME_NO_CACHE=1".to_owned(),
        "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
        "DONT_FAKE_MONOTONIC=1".to_owned(),
    ]);
    testbed.cluster.members[index].set_launcher(launcher);
    testbed.restart(index).await?;
    lead(testbed, index).await?;

    let fault = testbed.begin_fault("clock-jump", &[index], &[("seconds", json!(JUMPS_SECONDS))]);
    let hours = hours_of_log(testbed, index).len();
    for seconds in JUMPS_SECONDS {
        fs::write(&file, format!("{seconds:+}"))?;
        testbed.sleep_ms(OFFSET_MS).await;
        // The member logs two lines, with the time of its wall clock.
        defragment_one(testbed, index).await?;
    }

    let hours = hours_of_log(testbed, index).split_off(hours);
    let different: std::collections::BTreeSet<_> = hours.iter().collect();
    ensure!(
        different.len() > 2,
        "the member's clock stayed at {different:?}"
    );
    testbed.end_fault(fault, "hours in the member's log", json!(different))
}

/// Makes the member the leader, because the leader's clock decides when leases expire.
async fn lead(testbed: &Testbed, index: usize) -> Result<()> {
    use catena_api::etcd::etcdserverpb::MoveLeaderRequest;
    let from = testbed.leader().await?;
    if from == index {
        return Ok(());
    }
    let status = testbed.endpoint(index)?.client.status().await?;
    let target_id = status.header.unwrap_or_default().member_id;
    let mut service = testbed.endpoint(from)?.client.maintenance();
    service.move_leader(MoveLeaderRequest { target_id }).await?;
    Ok(())
}

/// Returns day and hour of each line of a member's log.
fn hours_of_log(testbed: &Testbed, index: usize) -> Vec<String> {
    let log = testbed.cluster.members[index].log();
    let hour = |line: &str| {
        let (_, ts) = line.split_once("\"ts\":\"")?;
        ts.get(.."2000-01-01T00".len()).map(str::to_owned)
    };
    log.lines().filter_map(hour).collect()
}
