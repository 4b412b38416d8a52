//! `catena demo`, and the commands of `catena ctl` for orders and queues.

use anyhow::{Result, anyhow};
use catena_app::data::{Bucket, Database, Tables, values};
use framework::{case, http_get};

use crate::{Case, fixture::Chain, gateway::PRICE, load::Load, poll};

pub(crate) const CASES: &[Case] = &[
    case!(buckets_move_under_load),
    case!(an_instance_that_lacks_a_shard_is_not_ready),
    case!(partitions_are_added_under_load),
    case!(dead_letters_are_replayed_or_their_orders_retried),
    case!(reconciliation_reports_a_changed_charge),
    case!(a_manual_order_raises_an_alert),
    case!(a_second_namespace_has_its_own_topics),
    case!(demo_shows_each_kind_of_result),
];

/// Opens the file of a service, to damage or to inspect it.
pub(crate) async fn database(chain: &Chain, name: &str) -> Result<Database> {
    let database = Database::connect(&chain.sqlite(name), &Tables::new("test", &[])).await;
    database.map_err(|error| anyhow!(error.cause()))
}

/// The message of a command that must fail.
async fn refusal(chain: &Chain, args: &str) -> Result<String> {
    chain.catena(&format!("ctl {args}")).await?.err()
}

fn has(lines: &[String], begin: &str) -> bool {
    lines.iter().any(|line| line.starts_with(begin))
}

async fn buckets_move_under_load(chain: &mut Chain) -> Result<()> {
    chain.set("order-shards", &chain.sqlite("shard2"));
    chain.start_separately(&["order2"]).await?;
    assert_eq!(chain.ctl("order shards").await?[1..], ["1 0-1023", "2"]);
    let load = Load::prepare(&chain.gateway).await?;
    load.during(async {
        let [ann, bob] = ["ann", "bob"].map(|user| Bucket::of_user(user).number());
        chain.ctl(&format!("order move {ann},{bob} --to 2")).await?;
        load.progress().await?;
        let shards = chain.ctl(&format!("order move {bob} --to 1")).await?;
        assert_eq!(shards[2], format!("2 {ann}"));
        Ok(())
    })
    .await?;
    load.verify(chain).await?;

    let mut stored = 0;
    for name in ["order", "shard2"] {
        let shard = database(chain, name).await?;
        let count = shard.query("SELECT COUNT(*) FROM orders", values![]);
        let count = count.await?[0].integer(0)?;
        assert!(count > 0, "{name} has no orders");
        stored += count as usize;
    }
    assert_eq!(
        chain.ctl("order ls --limit 100000").await?.len(),
        stored + 1
    );
    let message = refusal(chain, "order move 5 --to 3").await?;
    assert!(message.contains("shard"), "{message}");
    Ok(())
}

async fn an_instance_that_lacks_a_shard_is_not_ready(chain: &mut Chain) -> Result<()> {
    chain.start_together().await?;
    chain.set("order-shards", &chain.sqlite("shard2"));
    chain.add("order2", &["order"])?;
    // Only the new instance accepts the command.
    chain.ctl_until("order move 5 --to 2", |_| true).await?;
    poll("the old instance is not ready", async || {
        let ready = http_get(chain.address("all", "order"), "/readyz")
            .await
            .ok()?;
        (ready.status == 503 && ready.body.contains("bucket 5 has moved")).then_some(())
    })
    .await
}

async fn partitions_are_added_under_load(chain: &mut Chain) -> Result<()> {
    chain.set("queue-partitions", "2");
    chain.start_together().await?;

    let load = Load::prepare(&chain.gateway).await?;
    load.during(async {
        assert!(has(&chain.ctl("queue topics").await?, "order-replies 2 "));
        let done = chain.ctl("queue partitions order-replies 5").await?;
        assert_eq!(done, ["order-replies has 5 partitions"]);
        Ok(())
    })
    .await?;
    load.verify(chain).await?;
    assert!(has(&chain.ctl("queue topics").await?, "order-replies 5 "));

    let message = refusal(chain, "queue partitions order-replies 3").await?;
    assert!(message.contains("partitions"), "{message}");

    let is_idle = |lines: &[String]| lines[1..].iter().all(|line| line.ends_with(" 0 0"));
    assert_eq!(chain.ctl_until("queue lag", is_idle).await?.len(), 5);
    Ok(())
}

async fn dead_letters_are_replayed_or_their_orders_retried(chain: &mut Chain) -> Result<()> {
    chain.set("queue-attempts", "2");
    chain.set("queue-retry-pause", "10ms");
    // Only the commands may repeat a step.
    chain.set("order-step-timeout", "1h");
    chain.start_together().await?;
    let (shop, inventory) = (&chain.gateway, database(chain, "inventory").await?);
    shop.add_product("tea", 10).await?;
    shop.deposit("ann", 5 * PRICE).await?;
    for is_replay in [true, false] {
        let hide = "ALTER TABLE reservations RENAME TO hidden";
        inventory.execute(hide, values![]).await?;
        let id = shop.place("ann", &is_replay.to_string(), 1).await?;
        let is_dead = |lines: &[String]| has(lines, "inventory-commands catena-inventory 0 1");
        chain.ctl_until("queue lag", is_dead).await?;
        let dead = chain.ctl("queue dead").await?;
        let letter = format!(r#"inventory-commands catena-inventory {id} {{"reserve""#);
        assert!(has(&dead, &letter), "{dead:?}");
        assert!(dead[1].contains("no such table"), "{dead:?}");
        let pending = chain.ctl("order ls --state pending").await?;
        assert_eq!(pending.len(), 2, "{pending:?}");
        assert!(has(&pending, &format!("{id} PENDING ann 100 ")));

        let restore = "ALTER TABLE hidden RENAME TO reservations";
        inventory.execute(restore, values![]).await?;
        if is_replay {
            chain.ctl("queue replay").await?;
        } else {
            chain
                .ctl("queue replay inventory-commands --discard")
                .await?;
            chain.ctl(&format!("order retry {id}")).await?;
        }
        assert_eq!(shop.result("ann", &id).await?, "CONFIRMED");
        assert_eq!(chain.ctl("queue dead").await?.len(), 1);
    }
    assert_eq!(shop.available().await?, 8);
    Ok(())
}

async fn reconciliation_reports_a_changed_charge(chain: &mut Chain) -> Result<()> {
    chain.set("order-step-timeout", "1h");
    chain.start_together().await?;
    let shop = &chain.gateway;
    shop.add_product("tea", 10).await?;
    shop.deposit("ann", 5 * PRICE).await?;
    let id = shop.place("ann", "a", 2).await?;
    assert_eq!(shop.result("ann", &id).await?, "CONFIRMED");
    let payment = database(chain, "payment").await?;
    let change = "UPDATE charges SET cents = ?";
    payment.execute(change, values![1]).await?;

    for (command, state) in [
        ("reconcile --dry-run", "CONFIRMED"),
        ("reconcile", "MANUAL"),
    ] {
        let report = refusal(chain, command).await?;
        assert!(
            report.contains(&format!("order {id} is CONFIRMED")),
            "{report}"
        );
        assert!(report.contains("balance of ann"), "{report}");
        let shown = chain.ctl(&format!("order show {id}")).await?;
        assert!(has(&shown, &format!("{id} {state} ")), "{shown:?}");
        assert!(
            has(&shown, "tea 2 100") && has(&shown, "PAID 2"),
            "{shown:?}"
        );
    }
    assert_eq!(chain.ctl("order ls --state manual").await?.len(), 2);

    payment.execute(change, values![2 * PRICE]).await?;
    chain.ctl(&format!("order resolve {id} cancelled")).await?;
    shop.get_until("/products/tea", |tea| tea["available"] == "10")
        .await?;
    shop.get_until("/balance?user=ann", |ann| ann["cents"] == "500")
        .await?;
    assert_eq!(shop.result("ann", &id).await?, "CANCELLED RESOLVED");
    // Only with this flag, a cancelled order can be resolved.
    let again = format!("order resolve {id} cancelled");
    assert!(refusal(chain, &again).await?.contains("only MANUAL"));
    chain.ctl(&format!("{again} --settled")).await?;
    let report = chain.ctl("reconcile").await?;
    assert_eq!(
        report,
        ["compared orders: 1, findings: 0, need manual repair: 0"]
    );
    let message = refusal(chain, "order show 1").await?;
    assert!(message.contains("no such order"), "{message}");
    Ok(())
}

async fn a_manual_order_raises_an_alert(chain: &mut Chain) -> Result<()> {
    chain.set("order-step-timeout", "1h");
    chain.set("collector-database", &chain.sqlite("collector"));
    chain.set("collector-resolution", "1s");
    chain.add("collector", &["collector"])?;
    chain.start_together().await?;
    let shop = &chain.gateway;
    shop.add_product("tea", 10).await?;
    shop.deposit("ann", 5 * PRICE).await?;
    let id = shop.place("ann", "a", 2).await?;
    assert_eq!(shop.result("ann", &id).await?, "CONFIRMED");

    let payment = database(chain, "payment").await?;
    let change = "UPDATE charges SET cents = ?";
    payment.execute(change, values![1]).await?;
    refusal(chain, "reconcile").await?;
    poll("an alert names the order", async || {
        let alerts = chain.catena("ctl alerts --json").await.ok()?.stdout;
        alerts.contains("MANUAL orders").then_some(())
    })
    .await?;

    payment.execute(change, values![2 * PRICE]).await?;
    chain.ctl(&format!("order resolve {id} cancelled")).await?;
    poll("the check and its incident end", async || {
        let status = chain.catena("status").await.ok()?.stdout;
        (status.contains("incident") && !status.contains("MANUAL orders")).then_some(())
    })
    .await
}

async fn a_second_namespace_has_its_own_topics(chain: &mut Chain) -> Result<()> {
    chain.start_together().await?;
    chain.gateway.add_product("tea", 10).await?;
    chain.gateway.deposit("ann", 5 * PRICE).await?;
    let first = chain.gateway.place("ann", "first", 1).await?;
    assert_eq!(chain.gateway.result("ann", &first).await?, "CONFIRMED");

    chain.set("inventory-database", &chain.sqlite("staging"));
    chain.add_with("staging", &["inventory"], &["--namespace=staging"])?;
    let is_idle = |lines: &[String]| lines[1..] == ["inventory-commands catena-inventory 0 0"];
    let lag = format!(
        "--namespace staging queue lag --queue-url {}",
        chain.sqlite("queue")
    );
    chain.ctl_until(&lag, is_idle).await?;
    let names = chain.ctl("queue names").await?;
    assert_eq!(
        names[1..],
        ["default TOPIC", "staging catena-ns.staging.TOPIC"]
    );
    for key in ["a", "b", "c", "d"] {
        let id = chain.gateway.place("ann", key, 1).await?;
        assert_eq!(chain.gateway.result("ann", &id).await?, "CONFIRMED");
    }
    let topics = chain.ctl(&lag.replace(" lag ", " topics ")).await?;
    assert_eq!(topics[1..], ["inventory-commands 8 0 0 catena-inventory"]);
    let message = refusal(chain, "queue names prefixed").await?;
    assert!(message.contains("--force"), "{message}");
    Ok(())
}

async fn demo_shows_each_kind_of_result(chain: &mut Chain) -> Result<()> {
    chain.start_together().await?;
    let address = &chain.gateway.address;
    let demo = format!("demo --orders 10 --rate 100 --gateway http://{address}");
    let printed = chain.catena(&demo).await?.ok()?;
    for expected in [
        "PENDING > RESERVED > PAID > CONFIRMED",
        "1 CANCELLED (PAYMENT_DECLINED)",
        "1 REJECTED (OUT_OF_STOCK)",
    ] {
        assert!(printed.contains(expected), "{printed}");
    }

    assert_eq!(printed.matches("PENDING > ").count(), 10, "{printed}");
    assert_eq!(chain.ctl("order ls").await?.len(), 11);
    assert_eq!(chain.ctl("order ls --limit 3").await?.len(), 4);
    assert_eq!(chain.ctl("order ls --user demo-poor").await?.len(), 2);
    Ok(())
}
