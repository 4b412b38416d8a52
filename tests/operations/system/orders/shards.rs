//! Shards that are blocked, missing, copied or given up. `ann` is in the first shard, and `bob` in the second.

use std::fs;

use anyhow::Result;
use catena_app::data::{Bucket, values};
use framework::{case, http_get};
use futures_util::future::try_join_all;
use serde_json::json;

use super::commands::database;
use crate::{
    Case,
    fixture::Chain,
    gateway::{PRICE, Response, text},
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(a_missing_shard_refuses_only_its_users_until_it_returns_or_is_given_up),
    case!(a_blocked_shard_refuses_only_its_users),
    case!(a_copy_or_an_empty_database_is_refused_beside_the_shard),
];

/// Starts the order service in a process of its own. Returns the id of an order of `bob`.
async fn start(chain: &mut Chain) -> Result<String> {
    chain.set("order-shards", &chain.sqlite("second"));
    chain.set("queue-lease-time", "2s");
    chain.add(
        "others",
        &["gateway", "inventory", "payment", "notification"],
    )?;
    chain.add("order", &["order"])?;
    chain.wait_until_ready().await?;
    chain.gateway.add_product("tea", 1000).await?;

    for user in ["ann", "bob"] {
        chain.gateway.deposit(user, 1000 * PRICE).await?;
    }

    chain
        .ctl(&format!(
            "order move {} --to 2",
            Bucket::of_user("bob").number()
        ))
        .await?;
    buy(chain, "bob", "first").await
}

async fn buy(chain: &Chain, user: &str, key: &str) -> Result<String> {
    let id = chain.gateway.place(user, key, 1).await?;
    assert_eq!(chain.gateway.result(user, &id).await?, "CONFIRMED");
    Ok(id)
}

async fn place_once(chain: &Chain, user: &str) -> Result<Response> {
    let order = json!({"user": user, "items": [{"sku": "tea", "quantity": 1}]}).to_string();
    chain
        .gateway
        .request("POST", "/orders", "once", &order)
        .await
}

async fn wait_for_state(chain: &Chain, shard: usize, state: &str) -> Result<()> {
    let shown = chain.ctl_until("order shards", |lines| lines[shard].ends_with(state));
    shown.await.map(drop)
}

/// Renames a database. The main file comes last, because a running service may wait for it.
fn rename(chain: &Chain, from: &str, to: &str) -> Result<()> {
    for suffix in [".db-wal", ".db-shm", ".db"] {
        let [from, to] = [from, to].map(|name| chain.path(&format!("{name}{suffix}")));
        fs::rename(from, to)?;
    }
    Ok(())
}

async fn a_blocked_shard_refuses_only_its_users(chain: &mut Chain) -> Result<()> {
    // On a busy machine, 50 requests at once take longer than the default.
    chain.set("gateway-request-timeout", "30s");
    start(chain).await?;
    for (shard, file, blocked, other) in [(2, "second", "bob", "ann"), (1, "order", "ann", "bob")] {
        let database = database(chain, file).await?;
        // The replies for this order arrive while its shard is blocked.
        let inventory = self::database(chain, "inventory").await?.begin().await?;
        let open = chain.gateway.place(blocked, "open", 1).await?;
        let is_sent = async || {
            let rows = database
                .query("SELECT 1 FROM catena_outbox", values![])
                .await;
            rows.ok()?.is_empty().then_some(())
        };
        poll("the outbox is sent", is_sent).await?;

        let lock = database.begin().await?;
        wait_for_state(chain, shard, "(blocked)").await?;
        drop(inventory);

        // So many failures would open the circuit breaker.
        let requests = (0..50).map(|_| place_once(chain, blocked));
        for response in try_join_all(requests).await? {
            assert_eq!(response.error(), "503 DB_BUSY");
        }
        buy(chain, other, "meanwhile").await?;

        let order = chain
            .gateway
            .get(&format!("/orders/{open}?user={blocked}"))
            .await?;
        assert_eq!(text(&order.data(200)?["state"]), "PENDING");
        drop(lock);
        assert_eq!(chain.gateway.result(blocked, &open).await?, "CONFIRMED");
    }
    Ok(())
}

async fn a_missing_shard_refuses_only_its_users_until_it_returns_or_is_given_up(
    chain: &mut Chain,
) -> Result<()> {
    let first = start(chain).await?;
    for (shard, expected) in [(1, "first database"), (2, "is not lost"), (3, "no shard 3")] {
        let refusal = chain
            .catena(&format!("ctl order give-up {shard} --lose-orders"))
            .await?
            .err()?;
        assert!(refusal.contains(expected), "{refusal}");
    }
    chain.kill("order")?;
    rename(chain, "second", "away")?;
    chain.start("order")?;
    chain.wait_until_ready().await?;
    wait_for_state(chain, 2, "(missing)").await?;
    buy(chain, "ann", "first").await?;
    assert_eq!(
        place_once(chain, "bob").await?.error(),
        "503 DB_UNAVAILABLE"
    );
    rename(chain, "away", "second")?;
    assert_eq!(buy(chain, "bob", "first").await?, first);

    rename(chain, "second", "away")?;
    wait_for_state(chain, 2, "(unavailable)").await?;
    chain.ctl("order give-up 2 --lose-orders").await?;
    let second = buy(chain, "bob", "first").await?;
    assert_ne!(second, first);
    let report = chain.catena("ctl reconcile").await?.err()?;
    assert!(
        report.contains(&format!("order {first} does not exist")),
        "{report}"
    );

    chain.kill("order")?;
    rename(chain, "away", "second")?;
    chain.start("order")?;
    assert_eq!(
        chain.ctl("order shards").await?[1..],
        ["1 0-1023", "2 (given up)"]
    );

    chain.set("order-shards", &chain.sqlite("new"));
    chain.add("order", &["order"])?;
    chain
        .ctl(&format!(
            "order move {} --to 2",
            Bucket::of_user("bob").number()
        ))
        .await?;
    assert_eq!(buy(chain, "bob", "first").await?, second);
    Ok(())
}

async fn a_copy_or_an_empty_database_is_refused_beside_the_shard(chain: &mut Chain) -> Result<()> {
    let first = start(chain).await?;
    let original = database(chain, "second").await?;
    original
        .execute("VACUUM INTO ?", values![chain.path("copy.db")])
        .await?;

    let mut refusal = String::new();
    for (name, expected) in [
        ("empty", "that this instance lacks"),
        ("copy", "database use catena-order/shard2"),
    ] {
        chain.set("order-shards", &chain.sqlite(name));
        chain.add(name, &["order"])?;
        refusal = poll(expected, async || {
            let ready = http_get(chain.address(name, "order"), "/readyz")
                .await
                .ok()?;
            assert_eq!(ready.status, 503);
            ready.body.contains(expected).then_some(ready.body)
        })
        .await?;
    }

    chain.kill("empty")?;
    chain.kill("order")?;

    let command = refusal
        .split('`')
        .find_map(|part| part.strip_prefix("catena ctl "));
    chain.ctl(command.unwrap_or_default()).await?;
    assert_eq!(buy(chain, "bob", "first").await?, first);
    Ok(())
}
