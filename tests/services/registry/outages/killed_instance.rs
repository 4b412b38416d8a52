//! An instance's process is killed: callers must avoid it quickly, and it must disappear when its
//! lease expires.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use catena_api::example::{UserRequest, user_service_client::UserServiceClient};
use catena_registry::{
    Discovery, Registry, ServiceName, Status, Watcher,
    channel::{Channel, ChannelOptions, Error},
};
use framework::{RunningTool, Target, Tool, wait_until};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::fixture::{Case, Fixture, STEP_TIMEOUT, case, latency_limit};

pub(crate) const CASES: &[Case] = &[case!(killed_instance_gets_no_more_calls)];

/// TTL of the registrations. It is long, so that callers must detect the failure themselves.
const TTL: Duration = Duration::from_secs(6);

/// Time after which callers must avoid the killed instance.
const EJECTED_WITHIN: Duration = Duration::from_secs(2);

/// Concurrent callers that share one channel.
const CALLERS: usize = 4;

/// Watchers, each with its own registry.
const WATCHERS: usize = 3;

/// Starts a user service. Dropping it kills the process.
fn start(fixture: &Fixture, id: &str, dir: &Path) -> Result<RunningTool> {
    Tool::new(Target::Catena.program()?).spawn(&[
        "run",
        "user",
        "--user-listen=127.0.0.1:0",
        &format!("--endpoints={}", fixture.endpoint),
        &format!("--namespace={}", fixture.namespace()),
        &format!("--user-id={id}"),
        &format!("--user-ttl={}s", TTL.as_secs()),
        &format!("--user-database=sqlite:{}", dir.join("users.db").display()),
    ])
}

fn output_of(processes: &[RunningTool]) -> String {
    processes.iter().map(RunningTool::output).collect()
}

/// Waits until the watcher has seen the instance appear and disappear; returns the time of the
/// latter.
async fn time_of_removal(mut watcher: Watcher, id: String) -> Result<Instant> {
    let mut seen = false;
    loop {
        let change = watcher.next().await?;
        let is_there = change.all.iter().any(|instance| instance.id == id);
        match (seen, is_there) {
            (true, false) => return Ok(Instant::now()),
            (false, false) => {}
            (_, true) => seen = true,
        }
    }
}

/// The results of one caller.
#[derive(Default)]
struct CallerResult {
    answers: u64,
    /// Calls whose connection broke while they were in flight, so that their outcome is unknown.
    lost: u64,
}

async fn call_repeatedly(channel: Channel, stopped: CancellationToken) -> Result<CallerResult> {
    let mut client = UserServiceClient::new(channel);
    let mut result = CallerResult::default();
    while !stopped.is_cancelled() {
        let asked = UserRequest {
            user_id: "1".to_owned(),
        };
        match client.get_user(asked).await {
            Err(status) if status.code() == Code::NotFound => result.answers += 1,
            Err(status) if matches!(Error::of(&status), Some(Error::Lost { .. })) => {
                result.lost += 1
            }
            Err(status) => bail!("{status:?}"),
            Ok(user) => bail!("there is no user, but {user:?}"),
        }
        sleep(Duration::from_millis(1)).await;
    }
    Ok(result)
}

async fn killed_instance_gets_no_more_calls(fixture: &Fixture) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let service = ServiceName::new("user")?;
    let mut processes = Vec::new();
    for id in ["one", "two", "three"] {
        processes.push(start(fixture, id, dir.path())?);
    }
    let registry: Registry = fixture.registry()?;
    // Without health checks, only failed calls show that an instance is down.
    let options = ChannelOptions {
        health: None,
        ..ChannelOptions::default()
    };
    let channel = Channel::connect(&registry, &service, None, options).await?;
    // An instance is listed as `starting` until the store has confirmed its database.
    wait_until("all instances are up", STEP_TIMEOUT, async || {
        let slots = channel.instances();
        let up = slots.iter().filter(|it| it.instance.status == Status::Up);
        (up.count() == processes.len()).then_some(())
    })
    .await
    .with_context(|| output_of(&processes))?;
    let mut watchers = JoinSet::new();
    for _ in 0..WATCHERS {
        let watcher = fixture.registry()?.watch(&service).await?;
        watchers.spawn(time_of_removal(watcher, "two".to_owned()));
    }
    let stopped = CancellationToken::new();
    let mut callers = JoinSet::new();
    for _ in 0..CALLERS {
        callers.spawn(call_repeatedly(channel.clone(), stopped.clone()));
    }
    let all_called = wait_until("all instances have been called", STEP_TIMEOUT, async || {
        let slots = channel.instances();
        slots.iter().all(|slot| slot.rtt.is_some()).then_some(())
    });
    let outcome = tokio::select! {
        called = all_called => called,
        Some(ended) = callers.join_next() => ended?.map(drop),
    };
    outcome.with_context(|| format!("{:?}\n{}", channel.instances(), output_of(&processes)))?;

    let killed = Instant::now();
    drop(processes.remove(1));
    sleep_until(killed + EJECTED_WITHIN).await;
    let slots = channel.instances();
    let slot = slots.iter().find(|slot| slot.instance.id == "two");
    let is_ejected = slot
        .context("the instance disappeared before its lease expired")?
        .ejected;
    let totals = channel.totals();
    let until_gone = async {
        let mut last = killed;
        while let Some(at) = watchers.join_next().await {
            last = last.max(at??);
        }
        anyhow::Ok(last)
    };
    let last = timeout(STEP_TIMEOUT, until_gone).await??;
    wait_until(
        "the channel removes the instance",
        STEP_TIMEOUT,
        async || (channel.instances().len() == processes.len()).then_some(()),
    )
    .await?;
    let later = channel.totals();
    stopped.cancel();
    let (mut answers, mut lost) = (0, 0);
    while let Some(result) = callers.join_next().await {
        let result = result??;
        answers += result.answers;
        lost += result.lost;
    }
    let seen = last - killed;
    // The other instances are healthy, so every retried call was first sent to the killed one.
    let (early, late) = (totals.repeats, later.repeats - totals.repeats);
    println!(
        "killed instance: visible for {seen:?} with a TTL of {TTL:?}; {answers} calls succeeded, {lost} have an unknown outcome; \
         {early} were sent to it within {EJECTED_WITHIN:?}, and {late} of {} afterwards",
        later.calls - totals.calls
    );
    ensure!(
        seen <= latency_limit(TTL + Duration::from_secs(1)),
        "the instance was visible for {seen:?}"
    );
    ensure!(is_ejected, "the killed instance was not ejected");
    // The ejected instance gets a trial call after about 1, 2 and 4 seconds.
    ensure!(late <= 3, "{late} calls were sent to the killed instance");
    // Each caller has one call in flight at a time.
    ensure!(
        lost <= CALLERS as u64,
        "{lost} calls have an unknown outcome"
    );
    Ok(())
}
