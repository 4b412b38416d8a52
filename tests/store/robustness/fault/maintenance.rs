//! Maintenance by an operator while the cluster is under load.

use anyhow::{Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use checker::history::{Args, Compact, Outcome};
use framework::wait_until;
use serde_json::json;

use super::{Fault, fault};
use crate::{load::execute, testbed::Testbed};

pub(super) const FAULTS: &[Fault] = &[
    fault!("defragment", None, defragment),
    fault!("compact-often", None, compact_often),
    fault!("move-leader", None, move_leader).needs_majority(),
];

/// Rounds of defragmentation over all members.
const DEFRAGMENTS: usize = 3;
/// Number of compactions, and the pause between two.
const COMPACTIONS: u64 = 30;
const COMPACTION_EVERY_MS: u64 = 100;
/// Minimum distance of a compaction from the last revision that a witness received.
const BEHIND: i64 = 20;
/// Number of leadership transfers.
const MOVES: usize = 4;
/// Time limit until every member knows the new leader.
const LEADS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);

async fn defragment(testbed: &mut Testbed) -> Result<()> {
    for _ in 0..DEFRAGMENTS {
        for index in 0..testbed.size() {
            let fault = testbed.begin_fault("defragment", &[index], &[]);
            defragment_one(testbed, index).await?;
            testbed.end_fault(fault, "answer", "ok")?;
        }
    }
    Ok(())
}

/// Defragments the engine of a member.
pub(super) async fn defragment_one(testbed: &Testbed, index: usize) -> Result<()> {
    let mut service = testbed.endpoint(index)?.client.maintenance();
    service.defragment(pb::DefragmentRequest {}).await?;
    Ok(())
}

async fn compact_often(testbed: &mut Testbed) -> Result<()> {
    let indexes: Vec<_> = (0..testbed.size()).collect();
    let fault = testbed.begin_fault("compact-often", &indexes, &[("times", json!(COMPACTIONS))]);
    let mut done = 0_u64;
    for round in 0..COMPACTIONS {
        let revision = testbed.endpoints.last_witnessed() - BEHIND;
        let args = Args::Compact(Compact {
            revision,
            physical: round % 2 == 0,
        });

        let endpoint = testbed.endpoints.by_index(round as usize);
        let number = testbed.recorder.new_client();
        let now = testbed.endpoints.now_ns();
        let id = testbed
            .recorder
            .call(number, &endpoint.endpoint, args.clone(), None, now);

        let outcome = execute(&endpoint.client, &args).await;
        done += u64::from(matches!(outcome, Outcome::Ok(_)));
        testbed
            .recorder
            .finish(id, outcome, testbed.endpoints.now_ns());
        testbed.sleep_ms(COMPACTION_EVERY_MS).await;
    }
    testbed.end_fault(fault, "compactions done", done)
}

async fn move_leader(testbed: &mut Testbed) -> Result<()> {
    for _ in 0..MOVES {
        let (from, to) = (testbed.leader().await?, testbed.follower().await?);
        let fault = testbed.begin_fault("move-leader", &[from, to], &[]);
        let status = testbed.endpoint(to)?.client.status().await?;
        let target_id = status.header.unwrap_or_default().member_id;
        let mut service = testbed.endpoint(from)?.client.maintenance();
        service
            .move_leader(pb::MoveLeaderRequest { target_id })
            .await?;

        let leads = wait_until("the chosen member leads", LEADS_TIMEOUT, async || {
            let status = testbed.endpoint(to).ok()?.client.status().await.ok()?;
            (status.leader == target_id).then_some(status.raft_term)
        })
        .await?;
        ensure!(leads > status.raft_term, "the term did not rise: {leads}");
        testbed.end_fault(fault, "term of the new leader", leads)?;
        testbed.wait_for_operations(80).await?;
    }
    Ok(())
}
