//! Open orders and backups of earlier releases. `tests/upgrade/make-orders-fixture` writes them.

use std::{fs, time::UNIX_EPOCH};

use anyhow::Result;
use framework::{Tool, case, catena_binary, programs::faketime_library, root};

use crate::{
    Case,
    fixture::{Chain, SERVICES},
    gateway::{PRICE, column, items},
};

pub(crate) const CASES: &[Case] = &[
    case!(open_orders_of_0_3_0_are_completed),
    case!(open_orders_of_0_4_0_are_completed),
    case!(open_orders_of_0_5_0_are_completed),
    case!(open_orders_of_0_6_0_are_completed),
    case!(open_orders_of_0_7_0_are_completed),
    case!(backup_of_0_4_0_is_restored),
    case!(backup_of_0_5_0_is_restored),
    case!(backup_of_0_6_0_is_restored),
    case!(backup_of_0_7_0_is_restored),
];

/// M6
async fn open_orders_of_0_3_0_are_completed(chain: &mut Chain) -> Result<()> {
    install_data(chain, "eafa137")?;
    complete_orders(chain).await
}

/// M6
async fn open_orders_of_0_4_0_are_completed(chain: &mut Chain) -> Result<()> {
    install_data(chain, "466cad8e")?;
    complete_orders(chain).await
}

/// M6
async fn open_orders_of_0_5_0_are_completed(chain: &mut Chain) -> Result<()> {
    install_data(chain, "8333ee83")?;
    complete_orders(chain).await
}

/// M6
async fn open_orders_of_0_6_0_are_completed(chain: &mut Chain) -> Result<()> {
    install_data(chain, "daeb0f99")?;
    complete_orders(chain).await
}

/// M6
async fn open_orders_of_0_7_0_are_completed(chain: &mut Chain) -> Result<()> {
    install_data(chain, "710f4322")?;
    complete_orders(chain).await
}

/// M6
async fn backup_of_0_4_0_is_restored(chain: &mut Chain) -> Result<()> {
    restore_backup(chain, "466cad8e").await
}

/// M6
async fn backup_of_0_5_0_is_restored(chain: &mut Chain) -> Result<()> {
    restore_backup(chain, "8333ee83").await
}

/// M6
async fn backup_of_0_6_0_is_restored(chain: &mut Chain) -> Result<()> {
    restore_backup(chain, "daeb0f99").await
}

/// M6
async fn backup_of_0_7_0_is_restored(chain: &mut Chain) -> Result<()> {
    restore_backup(chain, "710f4322").await
}

async fn restore_backup(chain: &mut Chain, commit: &str) -> Result<()> {
    unpack(chain, commit, &["backup.tar.gz", "time"])?;
    chain.store.members[0].wipe()?;

    let mut args = vec![
        "backup".to_owned(),
        "restore".to_owned(),
        chain.path("backup.tar.gz"),
        "--registry=embedded".to_owned(),
        format!("--name={}", chain.store.members[0].name),
        format!("--data-dir={}", chain.store.members[0].data_dir().display()),
        format!("--initial-cluster={}", chain.store.initial_cluster()),
        format!("--state-dir={}", chain.path("")),
        format!("--queue-url={}", chain.sqlite("queue")),
    ];

    for service in SERVICES.into_iter().chain(["user"]) {
        args.push(service.to_owned());
        args.push(format!("--{service}-database={}", chain.sqlite(service)));
    }
    Tool::new(catena_binary()).run(&args)?.ok()?;
    complete_orders(chain).await
}

/// Unpacks these files of a release, or all files if none are named.
fn unpack(chain: &Chain, commit: &str, files: &[&str]) -> Result<()> {
    let archive = format!("{}/tests/upgrade/orders/{commit}.tar.gz", root().display());
    let dir = chain.path("");
    let mut args = vec!["-xzf", archive.as_str(), "-C", dir.as_str()];
    args.extend_from_slice(files);
    Tool::new("tar".into()).run(&args)?.ok()?;
    Ok(())
}

/// Stops the store, and gives it and the services the files of a release.
fn install_data(chain: &mut Chain, commit: &str) -> Result<()> {
    unpack(chain, commit, &[])?;
    chain.store.members[0].wipe()?;
    fs::rename(chain.path("store"), chain.store.members[0].data_dir())?;
    Ok(())
}

/// Starts all processes, and checks that each order takes effect once.
async fn complete_orders(chain: &mut Chain) -> Result<()> {
    chain.store.start_all().await?;

    // Unpaid orders are cancelled after 15 minutes, so the clocks continue where the data ends.
    let written: i64 = fs::read_to_string(chain.path("time"))?.trim().parse()?;
    let offset = written + 1 - i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())?;
    chain.variables = vec![
        ("LD_PRELOAD", faketime_library()?),
        ("FAKETIME", format!("{offset:+}")),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ];
    let users = format!("--user-database={}", chain.sqlite("user"));
    chain.add_with("user", &["user"], &[&users])?;
    chain.start_together().await?;

    let shop = &chain.gateway;
    assert_eq!(shop.get("/users/1").await?.data(200)?["name"], "Ann");
    let orders = shop.get_all("/orders?user=ann", "orders").await?;
    let ids = column(&orders, "id");
    assert_eq!(ids.len(), 3);
    for id in &ids {
        assert_eq!(shop.result("ann", id).await?, "CONFIRMED");
    }
    // The idempotency key is still known.
    assert_eq!(shop.place("ann", "order-2", 2).await?, ids[1]);
    assert_eq!(shop.available().await?, 10 - 6);
    assert_eq!(shop.balance("ann").await?, 1000 - 6 * PRICE);
    shop.get_until("/notifications?user=ann", |page| {
        items(&page["notifications"]).len() == 3
    })
    .await?;
    let report = chain.ctl("reconcile").await?;
    assert_eq!(
        report,
        ["compared orders: 3, findings: 0, need manual repair: 0"]
    );
    Ok(())
}
