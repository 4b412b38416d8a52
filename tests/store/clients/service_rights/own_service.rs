//! A program that is built with `catena-app`, and one that `catena register` registers.

use anyhow::{Context, Result, ensure};
use catena_app::{App, Service, Settings};
use catena_client::{Kv, request};
use catena_registry::{Discovery, ServiceName};
use framework::{Target, wait_until};
use serde_json::Value;
use tokio::net::TcpListener;

use super::store::{STEP_TIMEOUT, Store};

async fn wait_for_instances(app: &App, service: &str, count: usize) -> Result<()> {
    let service = ServiceName::lenient(service)?;
    let what = format!("{service} has {count} instances");
    wait_until(&what, STEP_TIMEOUT, async || {
        let found = app.registry().instances(&service).await.ok()?;
        (found.synced && found.instances.len() == count).then_some(())
    })
    .await
}

pub(super) async fn own_service_registers_discovers_and_reads_its_documents(
    target: Target,
) -> Result<()> {
    let store = Store::start(target).await?;
    let layouts = "--layouts=kratos,grpc-naming,go-zero,plain";
    store.grant("shop --discover=Order.Rpc")?;
    store.grant(&format!("stock {layouts}"))?;
    store
        .ctl("config put _shared a.yaml -", "currency: EUR")?
        .ok()?;

    let settings = Settings::new("shop").listen("127.0.0.1:0");
    let app = App::new(settings.endpoints([store.endpoint("shop~default")]))?;
    let config = app.config::<Value>().await?;
    let routes = axum::Router::new().route("/open", axum::routing::get(async || "yes"));
    let _running = app.start(Service::new("shop").http(routes)).await?;
    store.wait_for_key("/registry/v1/default/shop/", "").await?;
    store
        .ctl("config put shop a.yaml -", "greeting: hello")?
        .ok()?;
    wait_until("both documents are in effect", STEP_TIMEOUT, async || {
        let config = config.load();
        (config["currency"] == "EUR" && config["greeting"] == "hello").then_some(())
    })
    .await?;
    store
        .wait_for_key("/config-listener/v1/default/shop/", "applied")
        .await?;

    // The shop may not read the keys below `stock/`, and follows the other layouts.
    wait_for_instances(&app, "stock", 0).await?;
    let program = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("--url=grpc://{}", program.local_addr()?);
    let register = [
        "register",
        "stock",
        &url,
        layouts,
        "--health=tcp",
        "--drain-delay=0s",
    ];
    let stock = store.program("stock~default")?.spawn(&register)?;
    for prefix in [
        "/microservices/stock/",
        "stock/",
        "stock.rpc/",
        "/services/stock/",
    ] {
        store
            .wait_for_key(prefix, "")
            .await
            .with_context(|| stock.output())?;
    }
    wait_for_instances(&app, "stock", 1).await?;
    let listed = store
        .program("shop~default")?
        .run(&["ctl", "svc", "ls"])?
        .ok()?;
    ensure!(listed.contains("stock"), "{listed}");
    stock.terminate().await?;
    wait_for_instances(&app, "stock", 0).await?;

    store
        .root
        .put(request::put("Order.Rpc/1", "127.0.0.1:1"))
        .await?;
    wait_for_instances(&app, "Order.Rpc", 1).await?;
    // etcd lets a watch continue without its permission.
    if target == Target::Catena {
        store.grant("shop")?;
        wait_for_instances(&app, "Order.Rpc", 0).await?;
    }
    app.shut_down().await;
    Ok(())
}
