//! Backups of a cluster whose first machine has the order chain in SQLite files.

pub(crate) mod arrangements;

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use anyhow::{Context, Result};
use framework::{RunningTool, Tool, ToolOutput, case, catena_binary, free_port, http_get};
use tokio::task::spawn_blocking;

use crate::{
    Case,
    fixture::Chain,
    gateway::{PRICE, items},
    load::Load,
    observe::{
        alerts::Webhook,
        health::{notified, wait_for_status},
    },
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(full_store_can_be_saved),
    case!(forgotten_lock_does_not_stop_the_schedule),
    case!(lost_machine_of_the_orders_fails_the_backup_until_it_is_restored),
    case!(backup_under_load_is_restored_on_new_addresses),
];

/// The settings of a machine.
#[derive(Clone)]
struct Machine {
    /// The arguments of `catena run`.
    args: Vec<String>,
    dir: String,
    endpoint: String,
    backup_address: String,
}

/// Machines on these hosts. The first has the gateway and the order chain.
fn machines<const N: usize>(chain: &Chain, hosts: [&str; N], flags: &str) -> [Machine; N] {
    let peers = hosts.map(|host| format!("{host}=http://{host}:{}", free_port()));
    hosts.map(|host| {
        let (dir, endpoint) = (chain.path(host), format!("http://{host}:{}", free_port()));
        let backup_address = format!("{host}:{}", free_port());
        let mut args = format!(
            "backup --registry=embedded --name={host} --initial-cluster={} --state-dir={dir} \
             --listen-client-urls={endpoint} --backup-listen={backup_address} --backup-reserve=0 \
             --log-level=warn --queue-lease-time=1s {flags}",
            peers.join(",")
        );
        if host == hosts[0] {
            args += " order inventory payment notification gateway --gateway-listen=";
            args += &chain.gateway.address;
        }

        let args = args.split_whitespace().map(str::to_owned).collect();
        Machine {
            args,
            dir,
            endpoint,
            backup_address,
        }
    })
}

impl Machine {
    fn start(&self) -> Result<RunningTool> {
        Tool::new(catena_binary())
            .leading_arg("run")
            .spawn(&self.args)
    }

    fn tool(&self) -> Tool {
        let tool = Tool::new(catena_binary()).env("CATENA_ENDPOINTS", &self.endpoint);
        tool.env("ETCDCTL_ENDPOINTS", &self.endpoint)
    }

    async fn catena(&self, args: &str) -> Result<ToolOutput> {
        let (tool, args) = (
            self.tool(),
            Vec::from_iter(args.split(' ').map(str::to_owned)),
        );
        spawn_blocking(move || tool.run(&args)).await?
    }

    /// Repeats a command until it succeeds, and its output contains `part`.
    async fn wait_for(&self, args: &str, part: &str) -> Result<String> {
        let output = async || {
            self.catena(args)
                .await
                .ok()?
                .ok()
                .ok()
                .filter(|it| it.contains(part))
        };
        poll(&format!("`{args}` prints {part:?}"), output).await
    }

    /// The first of them may have begun before the call.
    async fn wait_for_two_backups(&self, running: &RunningTool) -> Result<()> {
        for _ in 0..2 {
            let last = self.backups().pop();
            let is_saved = async || (self.backups().pop() > last).then_some(());
            poll("a further backup", is_saved)
                .await
                .with_context(|| running.output())?;
        }
        Ok(())
    }

    fn restore(&self, args: &[&str]) -> Result<ToolOutput> {
        let own = self.args.iter().map(String::as_str);
        let args = ["backup", "restore"].iter().chain(args).copied().chain(own);
        Tool::new(catena_binary()).run(&Vec::from_iter(args))
    }

    fn backups(&self) -> Vec<String> {
        let entries = fs::read_dir(format!("{}/backups", self.dir))
            .into_iter()
            .flatten()
            .flatten();
        let mut paths = Vec::from_iter(entries.map(|it| it.path().display().to_string()));
        paths.retain(|it| it.ends_with(".tar.gz") && !it.ends_with("latest.tar.gz"));
        paths.sort();
        paths
    }
}

/// O8.
async fn backup_under_load_is_restored_on_new_addresses(chain: &Chain) -> Result<()> {
    let (shop, file) = (&chain.gateway, chain.path("saved.tar.gz"));
    let [old] = machines(
        chain,
        ["127.0.0.1"],
        "--backup-interval=off --order-ttl=10m",
    );
    let running = old.start()?;
    chain.wait_until_ready().await?;
    let load = Load::prepare(shop).await?;
    let granted = old.wait_for("etcdctl lease grant 3600", "granted").await?;
    let lease = granted.split(' ').nth(1).unwrap_or_default();
    old.wait_for(&format!("etcdctl put leased kept --lease={lease}"), "OK")
        .await?;
    let stock = shop.available().await?;
    let users = ["ann", "bob", "chen"];
    let mut money = 0;
    for user in users {
        money += shop.balance(user).await?;
    }
    let save = async {
        old.wait_for(&format!("backup {file}"), "queue.db")
            .await
            .map(drop)
    };
    load.during(save).await?;
    assert_eq!(fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    let listed = Tool::new("tar".into()).run(&["tzf", &file])?.ok()?;
    assert!(listed.starts_with("manifest.json\nstore.db\n"), "{listed}");
    assert_eq!(
        http_get(&old.backup_address, "/v1/files/any/0")
            .await?
            .status,
        403
    );
    assert!(old.restore(&[&file])?.err()?.contains("stop it first"));
    drop(running);

    let [first, second] = machines(
        chain,
        ["127.0.0.2", "127.0.0.3"],
        "--backup-interval=off --wal-dir=log",
    );
    // A restore can be repeated.
    for machine in [&first, &first, &second] {
        machine.restore(&[&file])?.ok()?;
    }
    assert!(!Path::new(&second.dir).join("orders.db").exists());
    let running = [first.start()?, second.start()?];
    chain.wait_until_ready().await?;
    let instances = first.wait_for("ctl svc ls catena-order", "up").await?;
    assert_eq!(instances.lines().count(), 2, "{instances}");
    second.wait_for("etcdctl get leased", "kept").await?;
    let history = second
        .catena("etcdctl get leased --rev=1000")
        .await?
        .err()?;
    assert!(history.contains("compacted"), "{history}");
    let (mut orders, mut sold) = (0, 0);
    for user in users {
        for order in shop
            .get_all(&format!("/orders?user={user}&limit=100"), "orders")
            .await?
        {
            let result = shop
                .result(user, order["id"].as_str().unwrap_or_default())
                .await?;
            let quantity = items(&order["items"])[0]["quantity"].to_string();
            sold += i64::from(result == "CONFIRMED") * quantity.trim_matches('"').parse::<i64>()?;
            orders += 1;
        }
        money -= shop.balance(user).await?;
    }
    assert!(orders > 0);
    assert_eq!(money, sold * PRICE);
    let has_stock = async || (shop.available().await.ok()? == stock - sold).then_some(());
    poll("only confirmed orders have taken stock", has_stock).await?;
    let compared = first
        .wait_for("ctl reconcile --dry-run", "compared")
        .await?;
    assert!(compared.contains("findings: 0,"), "{compared}");
    drop(running);

    assert!(first.restore(&[&file])?.err()?.contains("--attempt 2"));
    first.restore(&[&file, "--attempt=2"])?.ok()?;
    assert!(
        Path::new(&first.dir)
            .join("before-restore2/orders.db")
            .exists()
    );
    Ok(())
}

/// O8.
async fn lost_machine_of_the_orders_fails_the_backup_until_it_is_restored(
    chain: &Chain,
) -> Result<()> {
    let (webhook, url) = Webhook::start().await?;
    let flags = "--backup-interval=3s --backup-keep=2";
    let [first, mut second, third] =
        machines(chain, ["127.0.0.1", "127.0.0.2", "127.0.0.3"], flags);
    let collector = [
        "collector",
        "--collector-resolution=200ms",
        "--collector-webhook",
        &url,
    ];
    second.args.extend(collector.map(str::to_owned));
    let (lost, _others) = (first.start()?, [second.start()?, third.start()?]);
    chain.wait_until_ready().await?;
    chain.gateway.add_product("tea", 7).await?;
    // The next backup may have begun earlier, but not the one after it.
    let mut known = first.backups();
    for _ in 0..2 {
        let next = async || first.backups().pop().filter(|it| !known.contains(it));
        known.push(poll("a backup is saved", next).await?);
    }
    let name = |path: &String| path.rsplit('/').next().map(str::to_owned);
    let is_copied = async || {
        (third.backups().last().and_then(name) >= known.last().and_then(name)).then_some(())
    };
    poll("the backup is copied", is_copied).await?;
    second
        .wait_for("backup ls", "127.0.0.1, 127.0.0.2, 127.0.0.3")
        .await?;

    drop(lost);
    for entry in fs::read_dir(&first.dir)?
        .flatten()
        .filter(|it| it.path().is_file())
    {
        fs::remove_file(entry.path())?;
    }
    let text = "catena-backup 127.0.0.1: the backup lacks the SQLite databases of catena-inventory";
    notified(&webhook, "firing", text).await?;
    wait_for_status(
        &second.tool(),
        1,
        &["failure backup catena-backup 127.0.0.1"],
    )
    .await?;
    let manual = second
        .catena(&format!("backup {}", chain.path("manual")))
        .await?;
    assert!(manual.err()?.contains("INCOMPLETE"));
    let mut complete = third.backups();
    complete.retain(|it| !it.contains("incomplete"));
    assert_eq!(complete.len(), 2, "{complete:?}");

    first.restore(&[&complete[1], "--databases-only"])?.ok()?;
    let _first = first.start()?;
    chain.wait_until_ready().await?;
    assert_eq!(chain.gateway.available().await?, 7);
    notified(&webhook, "resolved", text).await.map(drop)
}

async fn full_store_can_be_saved(chain: &Chain) -> Result<()> {
    let flags = "--backup-interval=1s --quota-backend-bytes=2000000";
    let [machine] = machines(chain, ["127.0.0.1"], flags);
    let running = machine.start()?;
    chain.wait_until_ready().await?;
    machine.wait_for("backup ls", ".tar.gz").await?;

    // The member clears its alarm while 1 % of its quota is free, so the last values are smaller than that.
    let mut number = 0;
    let mut is_refused = async |bytes: usize| {
        number += 1;
        let put = format!("etcdctl put {number} {}", "v".repeat(bytes));
        machine
            .catena(&put)
            .await
            .is_ok_and(|it| it.stderr.contains("space exceeded"))
    };

    while !is_refused(100_000).await {}
    for _ in 0..20 {
        machine.catena("etcdctl alarm disarm").await?;
        if is_refused(10_000).await {
            break;
        }
    }

    let both_kinds_are_saved = async |running: &RunningTool| {
        machine.wait_for_two_backups(running).await?;
        machine
            .wait_for(&format!("backup {}", chain.path("")), "orders.db")
            .await
    };
    both_kinds_are_saved(&running).await?;

    // After a restart, the service gets no lease. With this quota, the member cannot clear its alarm.
    running.terminate().await?;

    let mut smaller = machine.clone();
    smaller
        .args
        .push("--quota-backend-bytes=1000000".to_owned());

    let running = smaller.start()?;
    machine
        .wait_for("etcdctl lease list", "found 0 leases")
        .await?;
    both_kinds_are_saved(&running).await?;
    machine
        .wait_for("etcdctl alarm list", "NOSPACE")
        .await
        .map(drop)
}

/// The service holds its lock without knowing it if that write has filled the store.
async fn forgotten_lock_does_not_stop_the_schedule(chain: &Chain) -> Result<()> {
    let [machine] = machines(chain, ["127.0.0.1"], "--backup-interval=1s");
    let running = machine.start()?;
    machine.wait_for("backup ls", ".tar.gz").await?;
    let keys = "/observe/v1/default/backups";
    let get = format!("etcdctl get --prefix {keys}/instances/ -w json");
    let found: serde_json::Value = serde_json::from_str(&machine.wait_for(&get, "lease").await?)?;
    let lease = found["kvs"][0]["lease"].as_i64().context("no lease")?;
    let put = format!("etcdctl put {keys}/lock held --lease={lease:x}");
    machine.catena(&put).await?.ok()?;
    machine.wait_for_two_backups(&running).await
}
