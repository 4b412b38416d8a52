//! The console in Chromium.

use std::time::Duration;

use anyhow::{Result, ensure};
use axum::{Router, routing::post};
use catena_api::etcd::etcdserverpb::TxnRequest;
use catena_client::request::{Operation, put};
use framework::{Suite, Target, Tool, case, http_request, with_time_limit};
use serde_json::json;
use tokio::net::TcpListener;

use super::{install::script, start_with_chain};
use crate::{Case, TIME_LIMIT, fixture::Chain, poll};

pub(super) const CASES: &[Case] = &[case!(an_operator_uses_every_page)];

/// Far longer than any other hop of an order.
const PROVIDER_DELAY: Duration = Duration::from_millis(1200);

/// Adds the measurement, if `CATENA_CONSOLE_SCALE` is set.
pub(super) fn add(suite: &mut Suite) {
    if std::env::var_os("CATENA_CONSOLE_SCALE").is_some() {
        suite.add("console::scale".to_owned(), measure);
    }
}

/// Runs a script to its end, and returns its output.
async fn run(script: &Tool, args: &[&str]) -> Result<String> {
    let running = script.spawn(args)?;
    // Each step of a script has a time limit of its own.
    while !running.output().contains("script: ") {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(
        running.output().contains("script: passed"),
        "{}",
        running.output()
    );
    Ok(running.output())
}

async fn an_operator_uses_every_page(chain: &mut Chain) -> Result<()> {
    let script = script("operator.js")?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    chain.set(
        "payment-provider",
        &format!("http://{}", listener.local_addr()?),
    );
    let provider = Router::new().fallback(post(async || {
        tokio::time::sleep(PROVIDER_DELAY).await;
    }));
    tokio::spawn(async { axum::serve(listener, provider).await });
    let console = start_with_chain(chain).await?;
    chain.gateway.add_product("tea", 10).await?;
    // The payment service uses its cache only for charges that need no provider.
    let (shop, free) = (&chain.gateway, json!({"name": "gift", "price_cents": 0}));
    shop.add_product("gift", 1).await?;
    shop.call("PUT", "/admin/products/gift", "", free)
        .await?
        .data(200)?;
    let order = json!({"items": [{"sku": "gift", "quantity": 1}]});
    shop.call("POST", "/orders", "gift", order)
        .await?
        .data(202)?;
    run(&script, &[&console.address]).await?;

    assert_eq!(
        chain.ctl("config get shop main.yaml").await?,
        ["greeting: hello"]
    );
    assert_eq!(chain.ctl("config history shop main.yaml").await?.len(), 4);
    assert!(chain.ctl("svc ls catena-notification").await?[1].contains("draining"));
    Ok(())
}

/// Prints how long Chromium needs for a large trace, a large store and many instances.
#[tokio::main(flavor = "current_thread")]
async fn measure() -> Result<()> {
    let (script, mut chain) = (script("scale.js")?, Chain::new(Target::Catena).await?);
    let result = with_time_limit(TIME_LIMIT, async {
        let console = start_with_chain(&mut chain).await?;
        fill_store(&chain).await?;
        let trace = send_trace(&chain).await?;
        console
            .wait_for(&format!("trace?id={trace}"), "10000 spans")
            .await?;
        print!("{}", run(&script, &[&console.address, &trace]).await?);
        Ok(())
    });
    let result = result.await;
    chain.finish(result)
}

async fn fill_store(chain: &Chain) -> Result<()> {
    let keys =
        (0..100_000).map(|number| put(format!("/data/{number:06}"), format!("value {number}")));
    let instances = (0..1000).map(|number| {
        put(
            format!("/services/many/{number}"),
            format!("127.0.0.1:{}", 1 + number),
        )
    });
    let (store, puts) = (
        chain.store.client(0)?,
        Vec::from_iter(keys.chain(instances).map(Operation::op)),
    );
    for success in puts.chunks(100).map(<[_]>::to_vec) {
        store
            .txn(TxnRequest {
                success,
                ..TxnRequest::default()
            })
            .await?;
    }
    Ok(())
}

async fn send_trace(chain: &Chain) -> Result<String> {
    let (trace, start) = ("ab".repeat(16), catena_app::data::now_ms() * 1_000_000);
    let span = |id: i64| {
        let parent = if id == 1 {
            String::new()
        } else {
            format!("{:016x}", (id / 4).max(1))
        };
        let (begin, end) = (start + id * 50_000, start + 1_000_000_000);
        json!({"traceId": trace, "spanId": format!("{id:016x}"), "parentSpanId": parent, "name": format!("step {id}"),
            "startTimeUnixNano": begin.to_string(), "endTimeUnixNano": end.to_string()})
    };
    let resource =
        json!({"attributes": [{"key": "service.name", "value": {"stringValue": "large"}}]});
    for batch in 0..20 {
        let spans = Vec::from_iter((1..=500).map(|id| span(batch * 500 + id)));
        let body =
            json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]})
                .to_string();
        poll("the collector accepts spans", async || {
            let response = http_request(
                chain.address("collector", "collector"),
                "POST",
                "/v1/traces",
                &body,
            )
            .await;
            (response.ok()?.status == 200).then_some(())
        })
        .await?;
    }
    Ok(trace)
}
