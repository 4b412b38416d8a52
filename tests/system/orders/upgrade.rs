//! Open orders of an earlier release. `tests/upgrade/make-orders-fixture` writes their data.

use std::{fs, time::UNIX_EPOCH};

use anyhow::Result;
use framework::{Tool, case, programs::faketime_library, root};

use crate::{
    Case,
    fixture::Chain,
    gateway::{PRICE, column, items},
};

pub(crate) const CASES: &[Case] = &[case!(open_orders_of_the_previous_release_are_completed)];

/// M6
async fn open_orders_of_the_previous_release_are_completed(chain: &mut Chain) -> Result<()> {
    let archive = root().join("tests/upgrade/orders/eafa137.tar.gz");
    let args = ["-xzf", &archive.to_string_lossy(), "-C", &chain.path("")];
    Tool::new("tar".into()).run(&args)?.ok()?;
    chain.store.members[0].wipe()?;
    fs::rename(chain.path("store"), chain.store.members[0].data_dir())?;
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
