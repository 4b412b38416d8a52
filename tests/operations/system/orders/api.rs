//! The routes of the chain.

use anyhow::{Context, Result};
use framework::case;
use serde_json::{Value, json};

use crate::{
    Case,
    fixture::Chain,
    gateway::{Gateway, PRICE, column, items, text},
};

pub(crate) const CASES: &[Case] = &[
    case!(repeated_request_places_one_order),
    case!(invalid_order_gets_all_failing_fields),
    case!(a_request_acts_for_the_user_that_it_names),
    case!(orders_are_listed_in_pages),
    case!(streams_report_states_and_results),
    case!(admin_routes_apply_a_key_once),
    case!(openapi_describes_the_routes),
];

/// Starts a shop with 10 units of tea, and a guest who can pay for 5.
async fn shop(chain: &mut Chain) -> Result<&Gateway> {
    chain.start_together().await?;
    chain.gateway.add_product("tea", 10).await?;
    chain.gateway.deposit("guest", 5 * PRICE).await?;
    Ok(&chain.gateway)
}

async fn repeated_request_places_one_order(chain: &mut Chain) -> Result<()> {
    let shop = shop(chain).await?;
    let (id, same) = tokio::try_join!(shop.place("", "a", 2), shop.place("", "a", 2))?;
    assert_eq!(id, same);
    assert_eq!(shop.result("", &id).await?, "CONFIRMED");
    assert_eq!(shop.place("", "a", 2).await?, id);

    let other = json!({"items": [{"sku": "tea", "quantity": 3}]});
    let refused = shop.call("POST", "/orders", "a", other).await?;
    assert_eq!(refused.error(), "422 IDEMPOTENCY_KEY_REUSED");
    assert_ne!(shop.place("ann", "a", 11).await?, id, "keys are per user");
    let cancel = format!("/orders/{id}/cancel");
    let refused = shop.call("POST", &cancel, "", Value::Null).await?;
    assert_eq!(refused.error(), "409 ORDER_NOT_CANCELLABLE");

    let order = shop.get("/orders/latest").await?.data(200)?;
    assert_eq!([&order["id"], &order["totalCents"]], [&*id, "200"]);
    assert_eq!(shop.available().await?, 8);
    assert_eq!(shop.balance("guest").await?, 3 * PRICE);
    Ok(())
}

async fn invalid_order_gets_all_failing_fields(chain: &mut Chain) -> Result<()> {
    let shop = shop(chain).await?;
    let order = json!({"items": [
        {"sku": "tea", "quantity": 0},
        {"sku": "no sku", "quantity": 10_001},
        {"sku": "tea", "quantity": 1},
        {"sku": "unknown", "quantity": 1},
    ]});
    let refused = shop.call("POST", "/orders", "", order).await?;
    assert_eq!(refused.error(), "400 VALIDATION_FAILED");

    let mut fields = column(items(&refused.body["details"]), "field");
    fields.sort_unstable();
    assert_eq!(
        fields.join(" "),
        "Idempotency-Key items[0].quantity items[1].quantity items[1].sku items[2].sku items[3].sku"
    );

    let empty = shop.call("POST", "/orders", "a", json!({})).await?;
    assert_eq!(column(items(&empty.body["details"]), "field"), ["items"]);

    for (path, expected) in [
        ("/orders/x", "400 VALIDATION_FAILED"),
        ("/orders/99999999999999999999", "400 VALIDATION_FAILED"),
        ("/orders?limit=101", "400 VALIDATION_FAILED"),
        ("/orders?cursor=-1", "400 VALIDATION_FAILED"),
        ("/orders/1", "404 ORDER_NOT_FOUND"),
        ("/orders/latest", "404 ORDER_NOT_FOUND"),
        ("/stock/unknown", "404 PRODUCT_NOT_FOUND"),
    ] {
        assert_eq!(shop.get(path).await?.error(), expected, "{path}");
    }
    Ok(())
}

/// O7
async fn a_request_acts_for_the_user_that_it_names(chain: &mut Chain) -> Result<()> {
    let shop = shop(chain).await?;
    let tea = json!([{"sku": "tea", "quantity": 1}]);
    let placed = shop.call("POST", "/orders?user=ann", "a", json!({"items": tea}));
    let placed = placed.await?.data(202)?;
    assert_eq!(placed["user"], "ann");

    shop.place("", "a", 1).await?;
    let ann = json!({"user": "ann"});
    for (method, path, status) in [
        ("POST", "/orders/latest/cancel", 202),
        ("POST", "/orders/latest/cancel?user=ann", 202),
        ("GET", "/orders/latest", 200),
    ] {
        let order = shop.call(method, path, "", ann.clone()).await?;
        assert_eq!(order.data(status)?["id"], placed["id"], "{path}");
    }

    for (path, body) in [
        ("/orders?user=bob", json!({"user": "ann", "items": tea})),
        ("/orders?user=bob&user=ann", json!({"items": tea})),
        ("/orders/latest/cancel?user=bob", ann),
        ("/orders/latest/cancel", json!({"user": 7})),
        ("/admin/balances/bob/deposits?user=ann", json!({"cents": 1})),
        (
            "/admin/balances/bob/deposits",
            json!({"user": "ann", "cents": 1}),
        ),
    ] {
        let refused = shop.call("POST", path, "b", body).await?;
        assert_eq!(refused.error(), "400 VALIDATION_FAILED", "{path}");
        assert_eq!(column(items(&refused.body["details"]), "field"), ["user"]);
    }
    Ok(())
}

async fn orders_are_listed_in_pages(chain: &mut Chain) -> Result<()> {
    let shop = shop(chain).await?;
    let mut ids = Vec::new();
    for key in ["a", "b", "c", "d", "e"] {
        ids.insert(0, shop.place("", key, 1).await?);
    }
    shop.place("ann", "a", 1).await?;

    let first = shop.get("/orders?limit=2").await?.data(200)?;
    assert_eq!(column(items(&first["orders"]), "id"), ids[..2]);

    let all = shop.get_all("/orders?limit=2", "orders").await?;
    assert_eq!(column(&all, "id"), ids);

    let full = shop.get("/orders?limit=5").await?.data(200)?;
    assert_eq!(full["nextCursor"], "");

    let description = shop.get("/openapi.json").await?.body;
    let parameters = description["paths"]["/orders"]["get"]["parameters"].to_string();
    assert!(parameters.contains("`nextCursor` of the previous page"));
    Ok(())
}

async fn streams_report_states_and_results(chain: &mut Chain) -> Result<()> {
    let shop = shop(chain).await?;
    let mut notifications = shop.follow("/notifications/events?after=0").await?;
    let mut received = Vec::new();
    for (quantity, expected, reason) in [
        (1, "PENDING RESERVED PAID CONFIRMED", ""),
        (10, "PENDING REJECTED", "OUT_OF_STOCK"),
        (
            5,
            "PENDING RESERVED CANCELLING CANCELLED",
            "PAYMENT_DECLINED",
        ),
    ] {
        let id = shop.place("", expected, quantity).await?;
        let mut events = shop.follow(&format!("/orders/{id}/events")).await?;
        let mut orders = Vec::new();
        while let Some(order) = events.next().await? {
            orders.push(order);
        }
        assert_eq!(column(&orders, "state").join(" "), expected);

        let notification = notifications.next().await?.context("the stream ended")?;
        let fields = ["orderId", "state", "reason"].map(|field| text(&notification[field]));
        assert_eq!(
            fields,
            [&id, text(&orders[orders.len() - 1]["state"]), reason]
        );
        received.push(notification);
    }

    let listed = shop.get_all("/notifications?limit=2", "notifications");
    assert_eq!(listed.await?, received);

    let resumed = format!("/notifications/events?after={}", text(&received[1]["id"]));
    let mut again = shop
        .resume("/notifications/events?after=0", &notifications.last_id)
        .await?;
    assert_eq!(again.next().await?.as_ref(), received.last());
    assert_eq!(shop.follow(&resumed).await?.next().await?, received.pop());
    assert_eq!(shop.available().await?, 9);
    assert_eq!(shop.balance("guest").await?, 4 * PRICE);
    Ok(())
}

async fn admin_routes_apply_a_key_once(chain: &mut Chain) -> Result<()> {
    let shop = shop(chain).await?;
    for (path, field) in [
        ("/admin/products/tea/stock", "quantity"),
        ("/admin/balances/guest/deposits", "cents"),
    ] {
        // A refused request does not use up its key.
        for (key, amount, status) in [
            ("a", 7, 200),
            ("a", 7, 200),
            ("a", 8, 422),
            ("a", 8, 422),
            ("b", -1000, 409),
            ("b", -2, 200),
        ] {
            let response = shop.call("POST", path, key, json!({field: amount})).await?;
            assert_eq!(response.status, status, "{path} {key} {amount}");
        }
        let refused = shop.call("POST", path, "c", json!({})).await?;
        assert_eq!(column(items(&refused.body["details"]), "field"), [field]);
    }
    assert_eq!(shop.balance("guest").await?, 5 * PRICE + 5);

    let changed = json!({"name": "Green tea", "price_cents": 7});
    let changed = shop.call("PUT", "/admin/products/tea", "", changed).await?;
    let expected = json!({"sku": "tea", "name": "Green tea", "priceCents": "7", "available": "15"});
    assert_eq!(changed.data(200)?, expected);
    shop.add_product("cake", 1).await?;
    let products = shop.get_all("/products?limit=1", "products").await?;
    assert_eq!(column(&products, "sku"), ["cake", "tea"]);
    Ok(())
}

async fn openapi_describes_the_routes(chain: &mut Chain) -> Result<()> {
    chain.start_together().await?;
    let document = chain.gateway.get("/openapi.json").await?.body;
    for (method, path, status, has_key) in [
        ("post", "/orders", "202", true),
        ("post", "/orders/{id}/cancel", "202", false),
        ("post", "/admin/products/{sku}/stock", "200", true),
        ("post", "/admin/balances/{user}/deposits", "200", true),
        ("put", "/admin/products/{sku}", "200", false),
        ("get", "/orders", "200", false),
        ("get", "/orders/{id}", "200", false),
        ("get", "/orders/{id}/events", "200", false),
        ("get", "/stock/{sku}", "200", false),
        ("get", "/products", "200", false),
        ("get", "/balance", "200", false),
        ("get", "/notifications/events", "200", false),
    ] {
        let operation = &document["paths"][path][method];
        assert!(operation["responses"][status].is_object(), "{path}");
        let parameters = column(items(&operation["parameters"]), "name");
        assert_eq!(parameters.contains(&"Idempotency-Key"), has_key, "{path}");
        assert_eq!(operation["responses"]["422"].is_object(), has_key, "{path}");
        let requires_key = items(&operation["parameters"])
            .iter()
            .any(|parameter| parameter["in"] == "header" && parameter["required"] == true);
        assert_eq!(requires_key, (method, path) == ("post", "/orders"));
    }
    Ok(())
}
