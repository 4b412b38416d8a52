//! The example `queue` of `catena-app`, which is also the package of `catena new --queue`. This test
//! program runs as that service too, so that no second program is compiled.

#[path = "../../../../crates/app/examples/queue/main.rs"]
mod service;

use std::{env, process::ExitCode};

use anyhow::Result;
use catena_queue::{Message, Options};
use framework::{Tool, case, free_port};
use serde_json::Value;

use crate::{Case, fixture::Chain, gateway::Gateway};

pub(crate) const CASES: &[Case] = &[case!(each_visit_counts_once)];

const REQUEST: &str = "RUN_QUEUE_EXAMPLE";

pub(crate) fn run_if_requested() -> Option<ExitCode> {
    env::var_os(REQUEST)?;
    let result = service::main().inspect_err(|error| eprintln!("{error}"));
    Some(result.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

#[allow(
    clippy::needless_pass_by_ref_mut,
    reason = "all cases have this signature"
)]
async fn each_visit_counts_once(chain: &mut Chain) -> Result<()> {
    let (url, address) = (chain.sqlite("queue"), format!("127.0.0.1:{}", free_port()));
    let program = Tool::new(env::current_exe()?).env(REQUEST, "1");
    let args = [
        format!("--endpoints={}", chain.store.endpoints()),
        format!("--listen={address}"),
        format!("--database={}", chain.sqlite("points")),
        format!("--queue-url={url}"),
        "--queue-lease-time=1s".to_owned(),
    ];
    let (service, running) = (Gateway::at(address), program.spawn(&args)?);
    for _ in 0..3 {
        let visit = service.call("POST", "/visits/7", "", Value::Null).await?;
        visit.data(200)?;
    }
    drop(running);
    let _running = program.spawn(&args)?;
    let at_least = |least| move |points: &Value| points.as_i64() >= Some(least);
    service.get_until("/points/7", at_least(30)).await?;

    // Copies of a message do not count. The last message has the same key, so it follows them.
    let queue = catena_queue::connect(&url, &Options::default()).await;
    let queue = queue.map_err(anyhow::Error::msg)?;
    let (copy, last) = (
        Message::json("visits", "k", &8)?,
        Message::json("visits", "k", &9)?,
    );
    queue
        .publish(&[copy.clone(), copy.clone(), copy, last])
        .await?;
    queue.close().await;
    assert_eq!(service.get_until("/points/9", at_least(10)).await?, 10);
    assert_eq!(service.get("/points/8").await?.data(200)?, 10);

    let database = super::commands::database(chain, "points").await?;
    let visits = database.query("SELECT COUNT(*) FROM visits", Vec::new());
    let points = 10 * visits.await?[0].integer(0)?;
    assert_eq!(
        service.get_until("/points/7", at_least(points)).await?,
        points
    );
    let is_idle = |lines: &[String]| lines[1..] == ["visits points 0 0"];
    chain
        .ctl_until(&format!("queue lag --queue-url {url}"), is_idle)
        .await?;
    Ok(())
}
