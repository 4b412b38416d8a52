//! Processes that are killed, or that hang.

use anyhow::Result;
use framework::case;
use futures_util::future::join_all;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::{
    Case,
    fixture::{Chain, SERVICES},
    gateway::PRICE,
    load::Load,
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(nothing_is_lost_when_processes_are_killed),
    case!(requests_avoid_an_instance_that_hangs),
    case!(orders_wait_while_inventory_is_down),
    case!(an_order_is_not_charged_a_replaced_price),
];

/// Kills and restarts groups of processes under load, and checks the result.
pub(crate) async fn kill_under_load(chain: &mut Chain, groups: &[&[&str]]) -> Result<()> {
    let load = Load::prepare(&chain.gateway).await?;
    load.during(async {
        for &group in groups {
            group.iter().try_for_each(|name| chain.kill(name))?;
            group.iter().try_for_each(|name| chain.start(name))?;
            chain.wait_until_ready().await?;
            load.progress().await?;
        }
        Ok(())
    })
    .await?;
    load.verify(chain).await
}

async fn nothing_is_lost_when_processes_are_killed(chain: &mut Chain) -> Result<()> {
    chain.set("queue-lease-time", "1s");
    chain.start_separately(&["order2"]).await?;
    let groups: [&[&str]; 5] = [
        &["order"],
        &["inventory"],
        &["payment", "notification"],
        &["gateway", "order2"],
        &SERVICES,
    ];
    kill_under_load(chain, &groups).await
}

async fn requests_avoid_an_instance_that_hangs(chain: &mut Chain) -> Result<()> {
    // The instance stays registered, so its callers must notice the fault themselves.
    chain.set("inventory-ttl", "10m");
    chain
        .start_separately(&["inventory2", "inventory3"])
        .await?;
    let shop = &chain.gateway;
    shop.add_product("tea", 10).await?;
    shop.deposit("guest", PRICE).await?;
    let has_three = |lines: &[String]| lines.iter().any(|line| line == "catena-inventory 3");
    chain.ctl_until("svc ls", has_three).await?;

    chain.process("inventory2")?.signal(Signal::STOP)?;
    let mut good_rounds = 0;
    poll("100 requests in a row succeed", async || {
        let paths = ["/products/tea", "/stock/tea"].repeat(10);
        let requests = paths.iter().map(|path| shop.request("GET", path, "", ""));
        let are_good = join_all(requests).await.into_iter().all(|response| {
            let data = response.and_then(|response| response.data(200));
            data.is_ok_and(|data| data["available"] == "10" && data["stale"] != true)
        });
        good_rounds = if are_good { good_rounds + 1 } else { 0 };
        (good_rounds == 5).then_some(())
    })
    .await?;
    let id = shop.place("", "a", 1).await?;

    // The process may have stopped with the write lock of an SQLite file.
    chain.process("inventory2")?.signal(Signal::CONT)?;
    assert_eq!(shop.result("", &id).await?, "CONFIRMED");
    assert_eq!(shop.available().await?, 9);
    Ok(())
}

/// O6
async fn an_order_is_not_charged_a_replaced_price(chain: &mut Chain) -> Result<()> {
    chain.set("queue-lease-time", "2s");
    chain.start_separately(&[]).await?;
    let shop = chain.gateway.clone();
    shop.add_product("tea", 10).await?;
    shop.deposit("guest", 5 * PRICE).await?;
    shop.get("/stock/tea").await?.data(200)?;
    let cheaper = json!({"name": "tea", "price_cents": PRICE / 2});
    let changed = shop.call("PUT", "/admin/products/tea", "", cheaper).await?;
    changed.data(200)?;

    chain.kill("inventory")?;
    let stale = shop.get_until("/stock/tea", |stock| stock["stale"] == true);
    assert_eq!(stale.await?["priceCents"], PRICE.to_string());
    let id = shop.place("", "a", 1).await?;
    chain.start("inventory")?;
    assert_eq!(shop.result("", &id).await?, "REJECTED PRICE_CHANGED");
    assert_eq!(shop.balance("guest").await?, 5 * PRICE);
    assert_eq!(shop.available().await?, 10);
    Ok(())
}

async fn orders_wait_while_inventory_is_down(chain: &mut Chain) -> Result<()> {
    chain.set("queue-lease-time", "2s");
    chain.start_separately(&["inventory2"]).await?;
    let shop = chain.gateway.clone();
    shop.add_product("tea", 10).await?;
    shop.deposit("guest", 5 * PRICE).await?;
    assert_eq!(shop.get("/stock/tea").await?.data(200)?["stale"], false);

    chain.kill("inventory")?;
    chain.kill("inventory2")?;
    let stale = shop.get_until("/stock/tea", |stock| stock["stale"] == true);
    assert_eq!(stale.await?["available"], "10");
    let (kept, cancelled) = (shop.place("", "a", 2).await?, shop.place("", "b", 3).await?);
    let cancel = format!("/orders/{cancelled}/cancel");
    for _repeated in 0..2 {
        let order = shop.call("POST", &cancel, "", Value::Null).await?;
        assert_eq!(order.data(202)?["state"], "CANCELLING");
    }
    let waiting = shop.get(&format!("/orders/{kept}")).await?.data(200)?;
    assert_eq!(waiting["state"], "PENDING");

    chain.start("inventory")?;
    assert_eq!(shop.result("", &kept).await?, "CONFIRMED");
    let result = shop.result("", &cancelled).await?;
    assert_eq!(result, "CANCELLED CANCELLED_BY_USER");
    let is_current = |stock: &Value| stock["stale"] == false && stock["available"] == "8";
    shop.get_until("/stock/tea", is_current).await?;
    assert_eq!(shop.balance("guest").await?, 3 * PRICE);
    Ok(())
}
