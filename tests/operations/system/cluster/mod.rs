//! The commands of `docs/operations/secure-cluster.md` and `docs/operations/machines.md`, on three network
//! namespaces, with faults between them.
//!
//! `tests/run system quiet_for_ten_minutes` and `upgrade_under_load` run only if they are named.

mod administrators;
mod audit;
mod fault_runs;
mod faults;
mod guards;
mod own_site;
mod site;
mod unattended;
mod upgrade;

use std::{env, thread, time::Duration};

use anyhow::{Result, anyhow, ensure};
use framework::{Suite, with_time_limit};

pub(crate) use self::fault_runs::Bucket;
use self::site::{Orders, Site};
use crate::TIME_LIMIT;

pub(crate) fn add(suite: &mut Suite) {
    fault_runs::add(suite);

    let mut add =
        |name: &str, test: fn() -> Result<()>| suite.add(format!("cluster::{name}"), test);
    add("looks_after_itself", || {
        framework::programs::seaweedfs()?;
        run_without_cluster(Orders::Sqlite, unattended::check)
    });
    add("survives_its_faults_with_sqlite", || {
        run(Orders::Sqlite, faults::survive)
    });
    add("survives_its_faults_with_postgres", || {
        run(Orders::Postgres, faults::survive)
    });

    add("drill_and_departure_follow_the_manual", || {
        run_without_cluster(Orders::Sqlite, administrators::check)
    });
    add("own_site", || {
        // The packages cannot be installed from within the network.
        crate::console::install::script_command("own_site.js")?;
        run_without_cluster(Orders::Sqlite, own_site::follow)
    });
    add("is_secure_and_grows", || run(Orders::Sqlite, guards::check));

    let is_named = |name| env::args().any(|argument| argument.contains(name));
    if is_named("upgrade_under_load") {
        add("upgrade_under_load", || {
            let programs = upgrade::Programs::fetch()?;
            run_without_cluster(Orders::Sqlite, async move |site| {
                upgrade::follow(site, &programs).await
            })
        });
    }
    if is_named("quiet_for_ten_minutes") {
        add("quiet_for_ten_minutes", || run(Orders::Sqlite, stay_quiet));
    }
}

fn run(orders: Orders, test: impl AsyncFnOnce(&Site) -> Result<()> + Send + 'static) -> Result<()> {
    run_without_cluster(orders, async |site| {
        site.follow("Creating the cluster").await?;
        site.wait_until_healthy().await?;
        test(site).await
    })
}

/// Runs a test on the host of the administrator. It gets a thread of its own, which stays in that
/// namespace.
fn run_without_cluster(
    orders: Orders,
    test: impl AsyncFnOnce(&Site) -> Result<()> + Send + 'static,
) -> Result<()> {
    let thread = thread::spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build()?;
        runtime.block_on(with_time_limit(2 * TIME_LIMIT, async {
            let site = Site::new(orders).await?;
            test(&site).await.map_err(|error| site.with_logs(error))
        }))
    });
    thread
        .join()
        .map_err(|_| anyhow!("the test has panicked"))?
}

async fn stay_quiet(site: &Site) -> Result<()> {
    site.follow("Using the cluster").await?;
    let before = site.warnings()?;
    println!("warnings of the start:\n{}", before.join("\n"));
    tokio::time::sleep(Duration::from_secs(600)).await;
    let mut later = site.warnings()?;
    later.retain(|line| !before.contains(line));
    ensure!(later.is_empty(), "{}", later.join("\n"));
    Ok(())
}
