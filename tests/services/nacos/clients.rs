//! The client libraries, with only an address and a password.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use framework::{Tool, eventually};
use rustix::process::Signal;
use tokio::time::sleep;

use crate::{
    OUTAGE, STEP_TIMEOUT,
    cluster::Cluster,
    program::{Library, Program},
};

/// The MD5 digest of `rate: 1`.
const FIRST_MD5: &str = "75404dfe019838a5131426180a0ec77d";

pub(crate) async fn completes_a_session(library: Library, tool: Tool) -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let start = || Program::start(&tool, &Cluster::address(0), "dev");
    let (one, other) = (start()?, start()?);
    one.expect_soon("get SHOP rates.yaml", "").await?;
    other.expect("watch SHOP rates.yaml", "true").await?;
    one.expect("publish SHOP rates.yaml rate: 1", "true")
        .await?;
    one.expect("get SHOP rates.yaml", "rate: 1").await?;
    other.expect_change("rate: 1").await?;
    // The client for Python has no conditions.
    if library != Library::Python {
        one.expect("cas SHOP rates.yaml 0 rate: 2", "false").await?;
        one.expect(&format!("cas SHOP rates.yaml {FIRST_MD5} rate: 2"), "true")
            .await?;
        other.expect_change("rate: 2").await?;
    }
    let ctl = |words: &str, input| cluster.ctl(&format!("--namespace dev config {words}"), input);
    ctl("gray put SHOP rates.yaml all - --percent 100", "rate: 3")?;
    other.expect_change("rate: 3").await?;
    eventually("the client is a listener", STEP_TIMEOUT, async || {
        let listeners = ctl("listeners SHOP", "")?;
        ensure!(listeners.contains("nacos2-"), "{listeners}");
        Ok(())
    })
    .await?;
    one.expect("remove SHOP rates.yaml", "true").await?;
    // The client for Rust does not tell its listeners of a deletion.
    if library != Library::Rust {
        other.expect_change("").await?;
    }

    other.expect("count SHOP userService", "0").await?;
    for (program, count) in [(&one, "1"), (&other, "2")] {
        program.expect("register SHOP userService", "true").await?;
        other.expect_soon("count SHOP userService", count).await?;
    }
    other.expect("services SHOP", "userService").await?;
    other
        .expect("call SHOP userService", library.greeting())
        .await?;
    one.expect("deregister SHOP userService", "true").await?;
    other.expect_soon("count SHOP userService", "1").await?;
    one.expect("register SHOP userService", "true").await?;
    other.expect_soon("count SHOP userService", "2").await?;

    // A frozen client loses its instance, and registers it again when it continues.
    one.running.signal(Signal::STOP)?;
    other.expect_soon("count SHOP userService", "1").await?;
    one.running.signal(Signal::CONT)?;
    let is_back = other.expect_soon("count SHOP userService", "2").await;
    is_back.with_context(|| {
        format!(
            "{:?}\n{}",
            cluster.ctl("--namespace dev svc ls", ""),
            one.running.output()
        )
    })?;
    drop(one);
    other.expect_soon("count SHOP userService", "1").await
}

/// This client uses HTTP, and sends its password with every request.
pub(crate) async fn node_registers_and_finds_instances(tool: Tool) -> Result<()> {
    let _cluster = Cluster::start(1).await?;
    let start = || Program::start(&tool, &Cluster::address(0), "dev");
    let (one, other) = (start()?, start()?);

    // More concurrent requests than an account may have failed logins.
    let services: String = (0..30).map(|number| format!(" s{number}")).collect();
    let for_all = |command| format!("{command} SHOP{services}");
    other.expect(&for_all("count"), "0").await?;

    for (program, count) in [(&one, "1"), (&other, "2")] {
        program.expect(&for_all("register"), "true").await?;
        other.expect_soon(&for_all("count"), count).await?;
    }

    other.expect("call SHOP s0", "node").await?;
    one.expect("deregister SHOP s0", "true").await?;
    other.expect_soon("count SHOP s0", "1").await?;
    drop(one);
    other.expect_soon(&for_all("count"), "1").await
}

pub(crate) async fn calls_outlive_the_leader_and_the_quorum(tools: Vec<Tool>) -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let addresses = cluster.addresses();
    cluster.ctl("config put SHOP rates.yaml -", "rate: 1")?;
    let mut programs = Vec::new();
    // Clients choose their gateway at random. With two of each, the leader almost always has some.
    for (library, tool) in Library::IN_OUTAGES
        .into_iter()
        .zip(&tools)
        .cycle()
        .take(2 * tools.len())
    {
        let program = Program::start(tool, &addresses, "")?;
        program
            .expect_soon("get SHOP rates.yaml", "rate: 1")
            .await?;
        program.expect("watch SHOP rates.yaml", "true").await?;
        let service = format!("SHOP s{}", programs.len());
        program
            .expect_soon(&format!("register {service}"), "true")
            .await?;
        programs.push((program, service, library));
    }
    let call_each_other = async || -> Result<()> {
        for (caller, _, caller_library) in &programs {
            for (_, service, library) in &programs {
                let called = caller
                    .expect(&format!("call {service}"), library.greeting())
                    .await;
                called.with_context(|| format!("the caller is {caller_library:?}"))?;
            }
        }
        Ok(())
    };
    let keep_calling = async |duration| -> Result<()> {
        let started = Instant::now();
        while started.elapsed() < duration {
            call_each_other().await?;
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };
    let publish = async |content: &str| -> Result<()> {
        let put = async || cluster.ctl("config put SHOP rates.yaml -", content);
        eventually("the publication", STEP_TIMEOUT, put).await?;
        for (program, ..) in &programs {
            program.expect_change(content).await?;
        }
        Ok(())
    };
    eventually("all services are known", STEP_TIMEOUT, async || {
        call_each_other().await
    })
    .await?;

    cluster.kill(cluster.leader().await?)?;
    keep_calling(OUTAGE)
        .await
        .context("without the first leader")?;
    publish("rate: 2").await?;

    cluster.kill(cluster.leader().await?)?;
    keep_calling(OUTAGE).await.context("without a quorum")?;
    for (program, ..) in &programs {
        program.expect("get SHOP rates.yaml", "rate: 2").await?;
    }
    cluster.revive()?;
    keep_calling(OUTAGE).await.context("after the outage")?;
    publish("rate: 3").await
}
