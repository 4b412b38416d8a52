//! Restarts, a lost machine, a lost quorum, and a restore on other addresses.

use std::{fs, io::Write};

use anyhow::{Result, bail, ensure};
use framework::ToolOutput;

use super::site::{CURL, Orders, Site, blocks};

const LOGIN: &str = r#"/auth/login --json '{"username":"alice","password":"secret"}'"#;

pub(super) const AS_REPORTS: &str = "cd catena-cluster/clients/reports; ETCDCTL_CERT=client.pem ETCDCTL_KEY=client.key catena etcdctl";

const CHANGES: &str = "[settings]\nlabels.track = 'second'\nbackup.interval = '20s'";

pub(super) async fn survive(site: &Site) -> Result<()> {
    site.follow("Using the cluster").await?;
    site.follow("Clients of the store").await?;
    site.succeeds(&format!("{AS_REPORTS} put /reports/1 kept"))?;
    let orders = confirmed_orders(site)?;
    ensure!(!orders.is_empty());

    restart_in_turn(site).await?;
    nothing_is_lost(site, 1, &orders).await?;

    wait_for_scheduled_backup(site).await?;
    site.succeeds("catena etcdctl put after backup")?;
    replace_lost_machine(site).await?;
    nothing_is_lost(site, 4, &orders).await?;
    site.prints("catena etcdctl get after", "backup")?;
    place_orders(site, 4).await?;

    let orders = confirmed_orders(site)?;
    site.succeeds("rm -f backup.tar.gz; catena backup backup.tar.gz")?;
    for machine in [2, 4] {
        destroy(site, machine)?;
    }
    site.notified("firing", &["\"quorum\"", "10.0.0.2", "10.0.0.4"])
        .await?;
    site.repeat("catena status", |out| {
        out.code == 1 && out.stdout.contains("FAIL")
    })
    .await?;
    site.wait_for_text("catena ctl audit", "the answer is incomplete")
        .await?;
    site.run("ssh root@10.0.0.1 systemctl disable --now catena-member")?
        .ok()?;
    site.network.run("heal")?;
    site.follow("Restoring a backup").await?;
    site.wait_until_healthy().await?;
    nothing_is_lost(site, 12, &orders).await?;
    site.wait_for_text(
        "timeout 10 catena etcdctl watch greeting --rev 2",
        "compacted",
    )
    .await?;
    place_orders(site, 11).await
}

async fn restart_in_turn(site: &Site) -> Result<()> {
    let mut description = fs::File::options()
        .append(true)
        .open(site.path("catena-cluster/cluster.toml"))?;
    writeln!(description, "{CHANGES}")?;
    site.run_block(blocks("Changing settings")?[1]).await?;
    let is_changed = |out: &ToolOutput| out.stdout.matches("track=second").count() == 3;
    site.repeat("catena ctl svc ls user", is_changed).await?;
    site.wait_until_healthy().await
}

/// Waits until a machine without orders has a backup that it does not have now.
async fn wait_for_scheduled_backup(site: &Site) -> Result<()> {
    let list = "ssh root@10.0.0.1 'ls /var/lib/catena-member/backups/*.tar.gz'";
    let before = site.wait_for_success(list).await?;
    let has_new = |out: &ToolOutput| out.stdout.lines().any(|name| !before.contains(name));
    site.repeat(list, has_new).await.map(drop)
}

/// The machine stops answering, and its files are gone.
fn destroy(site: &Site, machine: usize) -> Result<()> {
    let host = format!("10.0.0.{machine}");
    site.run(&format!(
        "ssh root@{host} systemctl kill catena-member; rm -r {host}"
    ))?
    .ok()?;
    Ok(())
}

async fn replace_lost_machine(site: &Site) -> Result<()> {
    site.prints("catena cluster replace 10.0.0.3 10.0.0.4", "is running")?;
    site.network.run("link 3 down")?;
    destroy(site, 3)?;
    site.notified("firing", &["\"member\"", "10.0.0.3"]).await?;
    site.wait_for_text("catena ctl audit greeting", "its records are missing")
        .await?;

    let [replace, restore, start] = blocks("Replacing a machine")?[..] else {
        bail!("the section has other blocks");
    };

    site.run_block(replace).await?;
    match site.orders {
        Orders::Postgres => place_orders(site, 1).await?,
        Orders::Sqlite => {
            site.notified("firing", &["catena-order", "10.0.0.3"])
                .await?;
            site.notified("firing", &["\"backup\""]).await?;
            site.run_block(restore).await?;
        }
    }

    site.run_block(start).await?;
    site.notified("resolved", &["\"member\"", "10.0.0.3"])
        .await?;
    site.wait_until_healthy().await
}

async fn place_orders(site: &Site, machine: usize) -> Result<()> {
    let token = "$(catena ctl auth token demo --scope admin)";
    let demo =
        format!("catena demo --gateway https://10.0.0.{machine}:8080 --orders 2 --token {token}");
    site.wait_for_text(&demo, "CONFIRMED").await.map(drop)
}

/// The ids of the confirmed orders.
pub(super) fn confirmed_orders(site: &Site) -> Result<Vec<String>> {
    let table = site.succeeds("catena ctl order ls --state confirmed")?;
    let ids = table
        .lines()
        .skip(1)
        .filter_map(|line| line.split(' ').next());
    Ok(ids.map(str::to_owned).collect())
}

async fn nothing_is_lost(site: &Site, machine: usize, orders: &[String]) -> Result<()> {
    site.prints("catena etcdctl get greeting", "hello")?;
    site.prints(&format!("{AS_REPORTS} get /reports/1"), "kept")?;
    site.wait_for_text(
        &format!("{CURL} https://10.0.0.{machine}:8080{LOGIN}"),
        "access_token",
    )
    .await?;

    let found = confirmed_orders(site)?;
    ensure!(
        orders.iter().all(|id| found.contains(id)),
        "{orders:?} became {found:?}"
    );

    site.wait_for_text("catena ctl reconcile --dry-run", "findings: 0,")
        .await
        .map(drop)
}
