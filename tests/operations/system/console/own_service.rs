//! The console in Chromium, with a team's own service that records no spans.

use std::time::Duration;

use anyhow::Result;
use axum::{Router, http::StatusCode, routing::get};
use framework::{Tool, free_port, http_get, with_time_limit};
use tokio::{net::TcpListener, time::sleep};

use super::install::{run, script};
use crate::{TIME_LIMIT, poll};

#[tokio::main(flavor = "current_thread")]
pub(super) async fn follow() -> Result<()> {
    let script = script("own_service.js")?;
    let [store, gateway, console] = [(); 3].map(|()| free_port());
    let catena = Tool::new(framework::catena_binary())
        .env("CATENA_ENDPOINTS", &format!("127.0.0.1:{store}"));
    let flags = format!(
        "dev --client-port={store} --peer-port=0 --http-port={gateway} --gateway-admin-listen=127.0.0.1:0 \
         --console-port={console} --collector-port=0 --gateway-built-in=none --trace-sampling=0.000001"
    );
    let dev = catena.spawn(&flags.split(' ').collect::<Vec<_>>())?;
    dev.wait_for_output("dev is ready").await?;

    let mut instances = Vec::new();
    for (id, version) in [("one", "1"), ("two", "2")] {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        tokio::spawn(axum::serve(listener, shop()).into_future());
        let register = [
            "register",
            "shop",
            "--url",
            &url,
            "--id",
            id,
            "--service-version",
            version,
        ];
        instances.push(catena.spawn(&register)?);
    }
    let routes = "gateway: {routes: [{path: '/shop/{*rest}', service: shop}]}";
    let put = ["ctl", "config", "put", "gateway", "routes.yaml", "-"];
    catena.run_with_input(&put, routes)?.ok()?;

    let [gateway, console] = [gateway, console].map(|port| format!("127.0.0.1:{port}"));
    poll("the shop answers", async || {
        let response = http_get(&gateway, "/shop/a").await.ok()?;
        (response.status == 200).then_some(())
    })
    .await?;
    let arguments = [console.as_str(), &gateway];
    let result = with_time_limit(TIME_LIMIT, async {
        run(&script, &arguments).await.map(drop)
    })
    .await;
    dev.terminate().await?;
    result
}

fn shop() -> Router {
    Router::new()
        .route(
            "/shop/broken/{id}",
            get(async || StatusCode::INTERNAL_SERVER_ERROR),
        )
        .route(
            "/shop/slow",
            get(async || sleep(Duration::from_millis(1200)).await),
        )
        .fallback(async || "open")
}
