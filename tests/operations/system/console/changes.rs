//! Previews, conflicts, and the changes that the browser does not make.

use std::time::Duration;

use anyhow::Result;
use catena_app::data::values;
use framework::case;
use serde_json::json;

use super::{
    client::{between, with_fields},
    start_alone, start_with_chain,
};
use crate::{Case, fixture::Chain, gateway::PRICE, orders::commands::database, poll};

pub(super) const CASES: &[Case] = &[
    case!(a_change_needs_a_preview_of_the_current_state),
    case!(dead_letters_are_replayed_and_orders_retried),
    case!(an_incident_is_shown_and_silenced),
];

async fn a_change_needs_a_preview_of_the_current_state(chain: &mut Chain) -> Result<()> {
    let console = start_alone(chain).await?;
    let first = console.edit("shop", "a: 1\n").await?;
    assert_eq!(console.post("apply", &first).await?.status, 409);
    let (_, stale) = console
        .preview(console.edit("shop", "a: 0\n").await?)
        .await?;
    assert_eq!(
        chain.ctl("config ls shop").await?.len(),
        1,
        "a preview has stored something"
    );
    console.change(first).await?;
    assert_eq!(console.post("apply", &stale).await?.status, 409);
    for (app, text) in [("shop", "a: [1"), ("gateway", "gateway: {body-idle: soon}")] {
        let refused = console
            .post("preview", &console.edit(app, text).await?)
            .await?;
        assert_eq!(refused.status, 400, "{}", refused.body);
    }

    let doubtful = "scaler: {policies: {user: {min: 1, max: 2, cpu: 70}}}";
    let doubtful = console.edit("catena-scaler", doubtful).await?;
    let (preview, _) = console.preview(doubtful).await?;
    assert!(preview.contains("70 cores"), "{preview}");

    let canary = [("action", "canary"), ("rule", "few"), ("percent", "10%")];
    let canary = with_fields(console.edit("shop", "a: 2\n").await?, &canary);
    let promote = with_fields(canary.clone(), &[("action", "promote")]);
    console.change(canary.clone()).await?;
    let (preview, stale) = console.preview(promote.clone()).await?;
    assert!(
        preview.contains("<del>- a: 1</del><ins>+ a: 2</ins>"),
        "{preview}"
    );
    console
        .change(with_fields(canary.clone(), &[("action", "abort")]))
        .await?;
    console
        .change(with_fields(canary, &[("content", "a: 3\n")]))
        .await?;
    assert_eq!(console.post("apply", &stale).await?.status, 409);
    console.change(promote).await?;
    assert_eq!(chain.ctl("config get shop main.yaml").await?, ["a: 3"]);

    let id = console.address.replace(':', "-");
    console.wait_for("service?name=catena-console", &id).await?;
    let drain = json!({"action": "drain", "service": "catena-console", "id": id});
    let (_, stale) = console.preview(drain.clone()).await?;
    console
        .change(with_fields(
            drain.clone(),
            &[("action", "weight"), ("weight", "7")],
        ))
        .await?;
    assert_eq!(console.post("apply", &stale).await?.status, 409);
    for (action, state) in [
        ("drain", "draining, weight 7"),
        ("enable", "up, weight 7"),
        ("reset", "up, weight 100"),
    ] {
        console
            .change(with_fields(drain.clone(), &[("action", action)]))
            .await?;
        let is_listed = |lines: &[String]| lines.iter().any(|line| line.contains(state));
        chain.ctl_until("svc ls catena-console", is_listed).await?;
    }

    let store = chain.store.client(0)?;
    let prefix = "/console/v1/default/changes/";
    let old = (0..1000).map(|number| store.put(format!("{prefix}{number:014}"), "{}"));
    futures_util::future::try_join_all(old).await?;
    console.change(drain).await?;
    assert_eq!(store.get_prefix(prefix).await?.count, 1000);
    console
        .wait_for("changes", "Promote canary")
        .await
        .map(drop)
}

async fn dead_letters_are_replayed_and_orders_retried(chain: &mut Chain) -> Result<()> {
    chain.set("queue-attempts", "2");
    chain.set("queue-retry-pause", "10ms");
    chain.set("order-step-timeout", "1h");

    let console = start_with_chain(chain).await?;
    let (shop, inventory) = (&chain.gateway, database(chain, "inventory").await?);
    shop.add_product("tea", 10).await?;
    shop.deposit("ann", 5 * PRICE).await?;

    for action in ["replay", "discard"] {
        inventory
            .execute("ALTER TABLE reservations RENAME TO hidden", values![])
            .await?;

        let id = shop.place("ann", action, 1).await?;
        let page = "dead-letters?topic=inventory-commands&group=catena-inventory";
        console
            .wait_for("orders", &page.replace('&', "&amp;"))
            .await?;
        console.wait_for(page, &id).await?;
        inventory
            .execute("ALTER TABLE hidden RENAME TO reservations", values![])
            .await?;

        console.change(json!({"action": action, "topic": "inventory-commands", "group": "catena-inventory"})).await?;
        if action == "discard" {
            console.change(json!({"action": "retry", "id": id})).await?;
        }

        console
            .wait_for(&format!("order?id={id}"), "CONFIRMED")
            .await?;
        console
            .wait_for(&format!("search?q={id}"), &format!("order?id={id}"))
            .await?;
    }

    console.change(json!({"action": "reconcile"})).await?;
    console.wait_for("changes", "findings: 0").await?;
    console
        .wait_for("orders", "Compared orders")
        .await
        .map(drop)
}

async fn an_incident_is_shown_and_silenced(chain: &mut Chain) -> Result<()> {
    let database = format!("--collector-database={}", chain.sqlite("traces"));
    chain.add_with(
        "collector",
        &["collector"],
        &[&database, "--collector-resolution=100ms"],
    )?;

    // All requests for products fail, because the instance of the inventory service is dead.
    (chain
        .store
        .client(0)?
        .put("/services/catena-inventory/1", "127.0.0.1:1"))
    .await?;
    chain.add("gateway", &["gateway"])?;

    let console = start_alone(chain).await?;
    let load = async {
        loop {
            let _fails = chain.gateway.request("GET", "/products/tea", "", "").await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };

    let silence = async {
        console.wait_for("alerts", "gateway: errors").await?;
        let overview = console.wait_for("", "likely cause: <a href=").await?;
        assert_eq!(
            overview
                .matches("<p class=\"problem\"><a href=\"alerts#incident-1\"")
                .count(),
            1
        );
        assert!(overview.contains("<div class=\"failed\"><dt>Highest error rate"));

        console
            .wait_for("alerts", "Likely causes</h3><ol><li>")
            .await?;

        let silence = json!({"action": "silence", "duration": "1h", "comment": "known"});
        // A new alert makes the preview stale.
        poll("the silence is created", async || {
            console.change(silence.clone()).await.ok()
        })
        .await?;

        let page = console.wait_for("alerts", ">silenced<").await?;
        let id = between(&page, "id=\"silence ", "\"")?;
        console
            .change(json!({"action": "unsilence", "id": id}))
            .await?;
        console.wait_for("alerts", ">open<").await.map(drop)
    };

    tokio::select! {
        result = silence => result,
        () = load => unreachable!(),
    }
}
