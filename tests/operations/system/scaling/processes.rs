//! The scaler with processes on this machine.

use std::{cell::Cell, fs, time::Duration};

use anyhow::{Result, ensure};
use catena_scaler::Record;
use framework::http_get;
use tokio::time::sleep;

use super::{publish, start_collector};
use crate::{fixture::Chain, poll};

const INTERVAL: &str = "--scaler-interval=1s";

async fn record_until(
    chain: &Chain,
    service: &str,
    condition: impl Fn(&Record) -> bool,
) -> Result<Record> {
    let parse = |lines: &[String]| serde_json::from_str::<Record>(&lines.concat());
    let command = format!("scale {service} --json");
    let lines = chain.ctl_until(&command, |lines| {
        parse(lines).is_ok_and(|it| condition(&it))
    });
    Ok(parse(&lines.await?)?)
}

/// Waits until the registry has exactly this many instances, all of them up.
async fn instances(chain: &Chain, service: &str, count: usize) -> Result<Vec<String>> {
    let listed = |lines: &[String]| {
        Vec::from_iter(lines.iter().filter(|it| it.starts_with("scaled-")).cloned())
    };
    let is_complete = |lines: &[String]| {
        listed(lines).len() == count && listed(lines).iter().all(|it| it.contains(" up"))
    };
    Ok(listed(
        &chain
            .ctl_until(&format!("svc ls {service}"), is_complete)
            .await?,
    ))
}

pub(super) async fn load_takes_a_service_from_two_to_six_instances_and_back(
    chain: &mut Chain,
) -> Result<()> {
    publish(
        chain,
        "user: {min: 2, max: 6, requests-per-second: 1, scale-down-after: 15s}",
    )
    .await?;
    start_collector(chain)?;
    chain.add_with("scaler", &["scaler"], &[INTERVAL, "--user-database=store:"])?;
    let patient = [
        "--gateway-request-timeout=120s",
        "--gateway-call-timeout=100s",
    ];
    chain.add_with("gateway", &["gateway", "console"], &patient)?;
    instances(chain, "user", 2).await?;
    chain
        .ctl_until("svc ls catena-scaler", |lines| {
            lines.concat().contains(" up")
        })
        .await?;
    chain.gateway.get("/users").await?.data(200)?;

    let pause_ms = Cell::new(300);
    let load = async {
        loop {
            chain
                .gateway
                .request("GET", "/users", "", "")
                .await?
                .data(200)?;
            sleep(Duration::from_millis(pause_ms.get())).await;
        }
    };
    let ramp = async {
        record_until(chain, "user", |it| it.ready > 2).await?;
        pause_ms.set(20);
        record_until(chain, "user", |it| {
            it.ready == 6 && !it.utilization.is_empty()
        })
        .await?;
        pause_ms.set(700);
        instances(chain, "user", 2).await?;
        record_until(chain, "user", |it| it.desired == 2).await
    };
    let record = tokio::select! { failure = load => failure, record = ramp => record }?;
    let changes = record.decisions.iter().rev().filter(|it| it.from != it.to);
    let directions = Vec::from_iter(changes.map(|it| it.to < it.from));
    ensure!(directions.is_sorted(), "it has flapped: {record:#?}");

    let table = chain.ctl("scale user").await?.join("\n");
    ensure!(
        table.contains("requests-per-second") && table.contains("of 1 needs"),
        "{table}"
    );
    let console = chain.address("gateway", "console");
    poll("the console shows the decisions", async || {
        let page = http_get(console, "/console/service?name=user").await.ok()?;
        page.body.contains("→ 6").then_some(())
    })
    .await
}

pub(super) async fn successor_takes_over_the_instances_of_a_command(
    chain: &mut Chain,
) -> Result<()> {
    let (commands, site) = (chain.path("commands.yaml"), chain.path("site"));
    fs::create_dir(&site)?;
    let hello = format!(
        "[python3, -m, http.server, '{{port}}', --bind, '{{host}}', --directory, '{site}']"
    );
    fs::write(
        &commands,
        format!("\u{feff}hello:\r\n  command: {hello}\r\nbroken:\r\n  command: ['false']\r\n"),
    )?;
    let fixed = ["hello", "broken", "helo"].map(|name| format!("{name}: {{min: 2, max: 2}}"));
    publish(chain, &fixed.join(",")).await?;
    let flag = format!("--scaler-commands={commands}");
    for name in ["a", "b", "c"] {
        chain.add_with(
            name,
            &["scaler"],
            &[INTERVAL, &flag, &format!("--scaler-id={name}")],
        )?;
    }
    record_until(chain, "broken", |it| it.problem.contains("has ended")).await?;
    record_until(chain, "helo", |it| {
        it.problem.contains("did you mean hello?")
    })
    .await?;

    // Another document adds its policies.
    fs::write(
        chain.path("more.yaml"),
        "scaler: {policies: {gateway: {min: 1, max: 1}}}",
    )?;
    chain
        .ctl(&format!(
            "config put scaler more.yaml {}",
            chain.path("more.yaml")
        ))
        .await?;
    record_until(chain, "gateway", |it| it.problem.contains("fixed address")).await?;
    chain.ctl("config rm scaler more.yaml").await?;

    for is_graceful in [true, false] {
        let before = instances(chain, "hello", 2).await?;
        let leader = record_until(chain, "hello", |it| it.ready == 2)
            .await?
            .scaler;
        match is_graceful {
            true => chain
                .process(&leader)?
                .signal(rustix::process::Signal::TERM)?,
            false => chain.kill(&leader)?,
        }
        record_until(chain, "hello", |it| it.scaler != leader && it.ready == 2).await?;
        let after = instances(chain, "hello", 2).await?;
        ensure!(
            after.iter().all(|it| !before.contains(it)),
            "{before:?} {after:?}"
        );
    }
    publish(chain, "").await?;
    chain
        .ctl_until("scale --json", |lines| lines == ["[]"])
        .await?;
    let is_empty = async || {
        let listed = chain.catena("ctl svc ls").await.ok()?.ok().ok()?;
        (!listed.contains("hello")).then_some(())
    };
    poll("the instances have stopped", is_empty).await
}

pub(super) async fn instance_that_is_never_up_is_replaced(chain: &mut Chain) -> Result<()> {
    let (commands, starts) = (chain.path("commands.yaml"), chain.path("starts"));
    fs::write(
        &commands,
        format!("deaf: {{command: [sh, -c, 'echo >> {starts}; exec sleep 600']}}"),
    )?;
    publish(chain, "deaf: {min: 1, max: 1}").await?;

    let flags = [
        INTERVAL,
        "--scaler-start-timeout=2s",
        &format!("--scaler-commands={commands}"),
    ];
    chain.add_with("scaler", &["scaler"], &flags)?;
    record_until(chain, "deaf", |it| it.problem.contains("has not been up")).await?;
    poll("it starts again", async || {
        (fs::read(&starts).ok()?.len() > 1).then_some(())
    })
    .await
}
