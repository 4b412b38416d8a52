//! The chain with `--auth`.

use anyhow::{Context, Result};
use catena_api::{
    inventory::{GetProductRequest, inventory_client::InventoryClient},
    ledger::{AuditRequest, ListEntriesRequest, ledger_client::LedgerClient},
    order::{
        FindOrdersRequest, ListReconciliationsRequest, MoveBucketsRequest, OrderRequest,
        ReconcileRequest, RepairOrderRequest, order_operations_client::OrderOperationsClient,
        orders_client::OrdersClient,
    },
};
use framework::case;
use serde_json::{Value, json};
use tonic::{Code, Request, Status, transport::Channel};

use crate::{
    Case,
    fixture::Chain,
    gateway::{Gateway, PRICE, column, items, text},
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(users_reach_only_their_own_data),
    case!(public_rules_open_their_routes_and_nothing_else),
    case!(another_first_issuer_gets_the_users_only_by_a_command),
    case!(internal_methods_need_the_key_of_the_chain),
];

/// Starts the chain. Its client has the scope `admin`.
async fn start(chain: &mut Chain) -> Result<()> {
    let file = chain.path("auth.yaml");
    chain.catena(&format!("ctl auth init {file}")).await?.ok()?;
    chain.set("auth", &file);
    chain.gateway = client(chain, "root --scope admin").await?;
    chain.start_together().await
}

pub(crate) async fn client(chain: &Chain, subject: &str) -> Result<Gateway> {
    let command = format!("auth token {subject} --auth {}", chain.path("auth.yaml"));
    Ok(Gateway {
        token: chain.ctl(&command).await?.pop(),
        ..chain.gateway.clone()
    })
}

async fn connect(address: &str) -> Result<Channel> {
    let endpoint = Channel::from_shared(format!("http://{address}"))?;
    Ok(endpoint.connect().await?)
}

/// A gRPC request with a client's token, and with a key of the chain.
fn request<T>(message: T, client: &Gateway, key: Option<&str>) -> Result<Request<T>> {
    let mut request = Request::new(message);
    let token = client.token.as_ref().context("no token")?;
    let metadata = request.metadata_mut();
    metadata.insert("authorization", format!("Bearer {token}").parse()?);
    if let Some(key) = key {
        metadata.insert("catena-chain-key", key.parse()?);
    }
    Ok(request)
}

fn code<T>(result: Result<T, Status>) -> Code {
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

async fn users_reach_only_their_own_data(chain: &mut Chain) -> Result<()> {
    start(chain).await?;
    let (ann, bob) = (client(chain, "ann").await?, client(chain, "bob").await?);
    let (admin, nobody) = (&chain.gateway, Gateway::at(ann.address.clone()));
    admin.add_product("tea", 10).await?;
    admin.deposit("ann", 5 * PRICE).await?;
    let id = ann.place("", "a", 1).await?;
    assert_eq!(admin.result("ann", &id).await?, "CONFIRMED");
    let notified = |page: &Value| column(items(&page["notifications"]), "orderId") == [&id];
    ann.get_until("/notifications", notified).await?;
    assert_eq!(ann.balance("").await?, 4 * PRICE);

    assert_eq!(bob.balance("").await?, 0);
    for list in ["orders", "notifications"] {
        let all = bob.get_all(&format!("/{list}?limit=9"), list).await?;
        assert!(all.is_empty(), "{all:?}");
    }
    let for_ann = json!({"user": "ann", "items": [{"sku": "tea", "quantity": 1}]});
    let product = json!({"name": "tea", "price_cents": 0});
    for (method, path, body, status) in [
        ("GET", "/orders/ID", Value::Null, 404),
        ("GET", "/orders/ID/events", Value::Null, 404),
        ("POST", "/orders/ID/cancel", Value::Null, 404),
        ("GET", "/orders/ID?user=ann", Value::Null, 403),
        ("GET", "/orders?user=ann", Value::Null, 403),
        ("GET", "/notifications?user=ann", Value::Null, 403),
        ("GET", "/notifications/events?user=ann", Value::Null, 403),
        ("GET", "/admin/balances/ann", Value::Null, 403),
        ("POST", "/orders", for_ann, 403),
        ("PUT", "/admin/products/tea", product, 403),
        (
            "POST",
            "/admin/products/tea/stock",
            json!({"quantity": 1}),
            403,
        ),
        (
            "POST",
            "/admin/balances/bob/deposits",
            json!({"cents": 1}),
            403,
        ),
    ] {
        let path = path.replace("ID", &id);
        for (client, status) in [(&bob, status), (&nobody, 401)] {
            let response = client.call(method, &path, "b", body.clone()).await?;
            assert_eq!(response.status, status, "{method} {path}: {response:?}");
        }
    }

    let mut orders = OrdersClient::new(connect(chain.address("all", "order")).await?);
    let get = OrderRequest {
        id,
        user: String::new(),
    };
    let own = orders.get(request(get.clone(), &ann, None)?).await?;
    assert_eq!(own.into_inner().user, "ann");
    let foreign = orders.get(request(get.clone(), &bob, None)?).await;
    assert_eq!(code(foreign), Code::NotFound);
    assert_eq!(code(orders.get(get).await), Code::Unauthenticated);
    Ok(())
}

async fn public_rules_open_their_routes_and_nothing_else(chain: &mut Chain) -> Result<()> {
    let file = chain.path("auth.yaml");
    chain.catena(&format!("ctl auth init {file}")).await?.ok()?;
    let rules = r#"
  access:
    - { path: "/stock/{sku}", public: true }
    - { path: /products/cake, public: true }
    - { path: "/user/{id}", methods: [GET], public: true }
    - { path: /products, public: true }
    - { path: /catena.inventory.v1.Inventory/ListProducts, scopes: [admin] }
    - { path: "/admin/products/{sku}/stock", public: true }
"#;
    std::fs::write(&file, std::fs::read_to_string(&file)? + rules)?;
    chain.set("auth", &file);
    chain.gateway = client(chain, "root --scope admin").await?;
    chain.add_with(
        "user",
        &["user"],
        &["--user-database=store:", "--user-numbering=counted"],
    )?;
    chain.start_together().await?;
    chain.gateway.add_product("tea", 10).await?;
    chain.gateway.add_product("cake", 10).await?;
    chain.gateway.get_until("/users", |_| true).await?;
    let user = json!({"name": "Ann"});
    chain.gateway.call("POST", "/users", "", user).await?;

    let (ann, nobody) = (
        client(chain, "ann").await?,
        Gateway::at(chain.gateway.address.clone()),
    );
    let expired = Gateway {
        token: Some("expired".to_owned()),
        ..nobody.clone()
    };
    for visitor in [&nobody, &expired, &ann] {
        for path in ["/stock/tea", "/products/cake", "/user/1"] {
            visitor.get_until(path, |_| true).await?;
        }
    }
    for path in ["/products/tea", "/products", "/users/1", "/orders"] {
        assert_eq!(nobody.get(path).await?.status, 401, "{path}");
    }
    let add = nobody.call(
        "POST",
        "/admin/products/tea/stock",
        "",
        json!({"quantity": 1}),
    );
    assert_eq!(add.await?.status, 401);

    let mut inventory = InventoryClient::new(connect(chain.address("all", "inventory")).await?);
    let cake = GetProductRequest {
        sku: "cake".to_owned(),
    };
    assert_eq!(
        code(inventory.get_product(cake.clone()).await),
        Code::Unauthenticated
    );
    let mut guessed = Request::new(cake);
    guessed
        .metadata_mut()
        .insert("authorization", "Visitor guess".parse()?);
    assert_eq!(
        code(inventory.get_product(guessed).await),
        Code::PermissionDenied
    );
    Ok(())
}

/// O7
async fn another_first_issuer_gets_the_users_only_by_a_command(chain: &mut Chain) -> Result<()> {
    start(chain).await?;
    chain.gateway.deposit("ann", PRICE).await?;
    chain.kill("all")?;
    let file = chain.path("auth.yaml");
    std::fs::remove_file(&file)?;
    let init = format!("ctl auth init {file} --issuer other");
    chain.catena(&init).await?.ok()?;
    chain.start("all")?;

    let namesake = client(chain, "ann").await?;
    let refused = poll("the balance is refused", async || {
        let response = namesake.request("GET", "/balance", "", "").await.ok()?;
        assert_ne!(response.status, 200);
        (response.error() == "409 FIRST_ISSUER_CHANGED").then_some(response)
    });
    let refused = refused.await?;
    let command = text(&refused.body["message"]).split('`').nth(1);
    let command = command.and_then(|command| command.strip_prefix("catena "));
    let (command, endpoints) = (command.context("no command")?, chain.store.endpoints());
    let command = format!("{command} --endpoints={endpoints}");
    chain.catena(&command).await?.ok()?;
    assert_eq!(namesake.balance("").await?, PRICE);
    Ok(())
}

async fn internal_methods_need_the_key_of_the_chain(chain: &mut Chain) -> Result<()> {
    start(chain).await?;
    let report = chain.ctl("reconcile").await?;
    assert_eq!(
        report,
        ["compared orders: 0, findings: 0, need manual repair: 0"]
    );

    let admin = &chain.gateway;
    for key in [None, Some("wrong")] {
        let mut orders = OrderOperationsClient::new(connect(chain.address("all", "order")).await?);
        let find = request(FindOrdersRequest::default(), admin, key)?;
        let repair = request(RepairOrderRequest::default(), admin, key)?;
        let reconcile = request(ReconcileRequest::default(), admin, key)?;
        let move_buckets = request(MoveBucketsRequest::default(), admin, key)?;
        let list = request(ListReconciliationsRequest {}, admin, key)?;
        let mut codes = vec![
            code(orders.list_reconciliations(list).await),
            code(orders.find(find).await),
            code(orders.repair(repair).await),
            code(orders.reconcile(reconcile).await),
            code(orders.move_buckets(move_buckets).await),
        ];

        for service in ["inventory", "payment"] {
            let mut ledger = LedgerClient::new(connect(chain.address("all", service)).await?);
            let list = request(ListEntriesRequest::default(), admin, key)?;
            codes.push(code(ledger.list(list).await));
            codes.push(code(
                ledger.audit(request(AuditRequest {}, admin, key)?).await,
            ));
        }
        assert_eq!(codes, [Code::PermissionDenied; 9], "{key:?}");
    }
    Ok(())
}
