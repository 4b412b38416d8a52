//! A lease that is not renewed, while the leader is killed.
//!
//! The checker verifies that no lease expires early. This fault waits until the lease has expired,
//! and reports the delay without judging it, because that depends on the speed of the machine.

use std::time::Duration;

use anyhow::{Context, Result};
use checker::history::{Args, LeaseGrant, Outcome, Put, Value};
use framework::{message, wait_until};
use serde_json::json;

use super::{Fault, fault};
use crate::{fault_record::UnprovenFault, load::execute, testbed::Testbed};

pub(super) const FAULTS: &[Fault] = &[fault!("lease-ends", None, ends).needs_majority()];

const TTL_SECS: i64 = 4;
const KEY: &str = "k-of-a-lease";
/// Time limit until the lease has expired, on a busy machine.
const ENDS_TIMEOUT: Duration = Duration::from_secs(60);

async fn ends(testbed: &mut Testbed) -> Result<()> {
    let leader = testbed.leader().await?;
    let args = [("ttl_s", json!(TTL_SECS))];
    let fault = testbed.begin_fault("lease-ends", &[leader], &args);

    // A run can have this fault twice, and the checker needs unique leases and tokens.
    let lease = testbed.endpoints.now_ns().cast_signed();
    let grant = LeaseGrant {
        ttl: TTL_SECS,
        id: lease,
    };
    run_operation(testbed, Args::LeaseGrant(grant), None).await?;

    let due_ns = testbed.endpoints.now_ns() + TTL_SECS.unsigned_abs() * 1_000_000_000;
    let token = format!("the value of the lease {lease:x}");
    let put = Put {
        key: KEY.into(),
        value: Value::Whole(token.clone().into()),
        lease,
        ..Put::default()
    };
    run_operation(testbed, Args::Put(put), Some(token)).await?;
    testbed.leader_killed_ns.push(testbed.endpoints.now_ns());

    let status = testbed.kill(leader).await?;
    testbed.restart(leader).await?;
    wait_until(
        "the key is deleted with its lease",
        ENDS_TIMEOUT,
        async || {
            for index in 0..testbed.size() {
                let mut read = message::get(KEY);
                read.serializable = true;
                let answer = testbed
                    .endpoint(index)
                    .ok()?
                    .client
                    .range(read)
                    .await
                    .ok()?;
                if answer.count > 0 {
                    return None;
                }
            }
            Some(())
        },
    )
    .await?;

    let late_ms = testbed.endpoints.now_ns().saturating_sub(due_ns) / 1_000_000;
    testbed.end_fault(
        fault,
        "exit status of the leader; end of the lease",
        format!("{status}; {late_ms} ms after its expiry"),
    )
}

/// Executes an operation that the fault depends on.
async fn run_operation(testbed: &Testbed, args: Args, token: Option<String>) -> Result<()> {
    let endpoint = testbed.endpoints.by_index(0);
    let number = testbed.recorder.new_client();
    let now = testbed.endpoints.now_ns();
    let called = args.clone();
    let id = testbed
        .recorder
        .call(number, &endpoint.endpoint, called, token, now);

    let outcome = execute(&endpoint.client, &args).await;
    let recorded = testbed
        .recorder
        .finish(id, outcome, testbed.endpoints.now_ns());
    match recorded.context("the operation was open")?.outcome {
        Outcome::Ok(_) => Ok(()),
        refused => Err(UnprovenFault(format!("the lease was not set up: {refused:?}")).into()),
    }
}
