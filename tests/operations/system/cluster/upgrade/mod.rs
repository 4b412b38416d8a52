//! The steps of "Upgrading" and "Rolling back", under load, on a cluster of the previous release.
//!
//! The cluster has routes, a login proxy and Prometheus. Its users are in PostgreSQL, and its orders in SQLite.

mod prometheus;
mod staff_site;

use std::{
    collections::HashSet,
    fs::{self, OpenOptions},
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use framework::{catena_binary, programs};

use super::site::{CURL, Site, blocks, start_postgres};
use crate::{network::CLIENT, poll};

const HOSTS: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];

/// The machine of the page's own program.
const SHOP_HOST: &str = "10.0.0.2";

/// What the script `load` writes or requests.
const KINDS: [&str; 4] = ["keys", "users", "orders", "pages"];

/// After each step, this many further writes of each kind must succeed.
const WRITES_PER_STEP: usize = 50;

/// The previous release has signed this token.
const WITH_TOKEN: &str = "--oauth2-bearer $(cat token)";

/// They cannot be fetched from within the network.
pub(super) struct Programs {
    previous: PathBuf,
    oauth2_proxy: PathBuf,
    prometheus: PathBuf,
}

impl Programs {
    pub(super) fn fetch() -> Result<Self> {
        Ok(Self {
            previous: programs::previous_release()?,
            oauth2_proxy: programs::oauth2_proxy()?.join("oauth2-proxy"),
            prometheus: programs::prometheus()?,
        })
    }
}

/// No acknowledged write is lost, and every mix of the two releases takes writes.
pub(super) async fn follow(site: &Site, programs: &Programs) -> Result<()> {
    let previous = &programs.previous;
    let postgres = start_postgres().await?;
    let users = postgres.create_database()?.replace("127.0.0.1", CLIENT);
    create_old_cluster(site, previous, &users).await?;
    staff_site::start(site, &programs.oauth2_proxy).await?;
    prometheus::start(site, &programs.prometheus).await?;

    let load = framework::root().join("tests/operations/system/cluster/upgrade/load");
    site.succeeds(&format!(
        "'{}' {} >load.out 2>&1 &",
        load.display(),
        HOSTS.join(" ")
    ))?;
    wait_for_writes(site).await?;

    staff_site::correct_hole(site, &catena_binary())?;
    site.succeeds("catena backup before.tar.gz && cp -a catena-cluster old-cluster")?;
    install(site, &catena_binary(), "bin")?;
    site.succeeds("catena cluster update")?;
    switch_machines(site, &catena_binary()).await?;
    prometheus::point_at(site, prometheus::ADMIN_PORT).await?;
    still_works(site).await?;

    install(site, previous, "bin")?;
    site.succeeds(
        "catena cluster renew --dir old-cluster &&
         cp -a old-cluster/machines old-cluster/programs catena-cluster",
    )?;
    switch_machines(site, previous).await?;
    prometheus::point_at(site, prometheus::PUBLIC_PORT).await?;

    site.wait_for_success("touch stop; test -e stopped").await?;
    println!("{}", site.succeeds("wc -l acknowledged/* failed/*")?);
    nothing_is_lost(site)?;
    site.wait_for_text("catena ctl reconcile --dry-run", "findings: 0,")
        .await?;
    still_works(site).await
}

/// Gives one machine after the other this release, and its folder.
async fn switch_machines(site: &Site, program: &Path) -> Result<()> {
    for host in HOSTS {
        install(site, program, &format!("{host}.bin"))?;
        copy_and_restart(site, host, "machines", "catena-member")?;
        wait_until_unit_runs(site, host, "catena-member", program).await?;
        site.wait_until_healthy().await?;
        wait_for_writes(site).await?;
    }

    copy_and_restart(site, SHOP_HOST, "programs/shop", "catena-shop")?;
    wait_until_unit_runs(site, SHOP_HOST, "catena-shop", program).await
}

async fn create_old_cluster(site: &Site, previous: &Path, user_database: &str) -> Result<()> {
    install(site, previous, "old")?;
    install(site, previous, "bin")?;
    for host in HOSTS {
        install(site, previous, &format!("{host}.bin"))?;
        site.succeeds(&format!("echo PATH=$SITE/{host}.bin:$PATH >{host}.env"))?;
    }

    let (init, start) = blocks("Creating the cluster")?[0]
        .split_once('\n')
        .context("the block has only one command")?;
    site.succeeds(init)?;
    let settings = format!("[settings.user]\ndatabase = \"{user_database}\"\n");
    append(site, "catena-cluster/cluster.toml", &settings)?;
    append(
        site,
        "catena-cluster/admin/auth.yaml",
        staff_site::ACCESS_RULES,
    )?;
    site.succeeds("catena cluster update")?;
    site.run_block(start).await?;
    site.wait_until_healthy().await?;
    for host in HOSTS {
        wait_until_unit_runs(site, host, "catena-member", previous).await?;
    }
    site.follow("Using the cluster").await?;

    let folder = site.path(SHOP_HOST).join("opt");
    fs::create_dir(&folder)?;
    fs::write(folder.join("shop.py"), blocks("Your own programs")?[1])?;
    site.follow("Your own programs").await?;
    // A service of another framework, which has no program here.
    site.succeeds("catena etcdctl put /services/stock/1 10.0.0.2:5001")?;

    let admin = format!("{CURL} {WITH_TOKEN} https://10.0.0.1:8080/admin");
    site.succeeds(&format!(
        r#"catena ctl auth token buyer --scope admin --ttl 1h >token
        {admin}/products/tea -X PUT --json '{{"name":"Tea","priceCents":450}}' &&
        {admin}/products/tea/stock --json '{{"quantity":1000000}}' &&
        {admin}/balances/buyer/deposits --json '{{"cents":1000000000}}'"#
    ))?;
    Ok(())
}

fn append(site: &Site, file: &str, text: &str) -> Result<()> {
    let mut file = OpenOptions::new().append(true).open(site.path(file))?;
    Ok(file.write_all(text.as_bytes())?)
}

fn install(site: &Site, program: &Path, folder: &str) -> Result<()> {
    let program = program.display();
    site.succeeds(&format!(
        "mkdir -p {folder}; ln -sf '{program}' {folder}/catena"
    ))?;
    Ok(())
}

fn copy_and_restart(site: &Site, host: &str, folder: &str, unit: &str) -> Result<()> {
    site.succeeds(&format!(
        "scp -p catena-cluster/{folder}/{host}/* root@{host}:/etc/{unit}/ &&
         ssh root@{host} 'systemctl daemon-reload && systemctl restart {unit}'"
    ))?;
    Ok(())
}

async fn wait_until_unit_runs(site: &Site, host: &str, unit: &str, program: &Path) -> Result<()> {
    let program = program.display();
    let command = format!("test /proc/$(cat {host}.{unit}.pid)/exe -ef '{program}'");
    site.wait_for_success(&command).await.map(drop)
}

fn acknowledged(site: &Site, kind: &str) -> Vec<String> {
    let text = fs::read_to_string(site.path("acknowledged").join(kind)).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

async fn wait_for_writes(site: &Site) -> Result<()> {
    for (kind, before) in KINDS.map(|kind| (kind, acknowledged(site, kind).len())) {
        let has_grown =
            async || (acknowledged(site, kind).len() >= before + WRITES_PER_STEP).then_some(());
        poll(&format!("new {kind}"), has_grown).await?;
    }
    Ok(())
}

fn nothing_is_lost(site: &Site) -> Result<()> {
    for host in HOSTS {
        let stored = site.succeeds(&format!(
            "ETCDCTL_ENDPOINTS=https://{host}:2379 catena etcdctl get --prefix /load/"
        ))?;
        let stored: HashSet<&str> = stored.lines().collect();
        for value in acknowledged(site, "keys") {
            ensure!(stored.contains(value.as_str()), "{host} has lost {value}");
        }
    }

    let get = |path: String| format!("{CURL} {WITH_TOKEN} https://10.0.0.1:8080{path}");
    for user in acknowledged(site, "users") {
        let (id, email) = user.split_once(' ').context("a user without an id")?;
        site.prints(&get(format!("/users/{id}")), email)?;
    }
    for id in acknowledged(site, "orders") {
        site.prints(&get(format!("/orders/{id}/events")), "CONFIRMED")?;
    }
    Ok(())
}

async fn still_works(site: &Site) -> Result<()> {
    let login = r#"/auth/login --json '{"username":"alice","password":"secret"}'"#;
    for host in HOSTS {
        let gateway = format!("{CURL} https://{host}:8080");
        site.prints(&format!("{gateway}{login}"), "access_token")?;
        site.wait_for_text(&format!("{gateway}/shop {WITH_TOKEN}"), "open")
            .await?;
        site.prints(&format!("{gateway}/shop"), "error: 401")?;
    }

    staff_site::still_works(site)?;
    site.succeeds("catena backup verify before.tar.gz")?;
    site.succeeds("catena backup after.tar.gz && rm after.tar.gz")?;
    site.wait_until_healthy().await
}
