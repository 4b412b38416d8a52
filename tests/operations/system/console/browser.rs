//! The console in Chromium.

use std::time::Duration;

use anyhow::{Result, ensure};
use axum::{Router, routing::post};
use catena_api::etcd::etcdserverpb::TxnRequest;
use catena_app::data::{Database, Tables, now_ms, values};
use catena_client::request::{Operation, put};
use framework::{Suite, Target, case, http_request, root, with_time_limit};
use serde_json::json;
use tokio::net::TcpListener;

use super::{
    client::with_fields,
    install::{run, script},
    start_alone, start_with_chain,
};
use crate::{Case, TIME_LIMIT, fixture::Chain, gateway::PRICE, poll};

pub(super) const CASES: &[Case] = &[
    case!(an_operator_uses_every_page),
    case!(an_alert_leads_to_its_log_line_and_the_canary),
];

/// Far longer than any other hop of an order.
const PROVIDER_DELAY: Duration = Duration::from_millis(1200);

/// Adds the measurement if `CATENA_CONSOLE_SCALE` is set, and the README's picture if `UPDATE` is set.
pub(super) fn add(suite: &mut Suite) {
    suite.add(
        "console::own_service".to_owned(),
        super::own_service::follow,
    );
    if std::env::var_os("UPDATE").is_some() {
        suite.add("console::picture".to_owned(), || {
            crate::run(case!(take_picture))
        });
    }
    if std::env::var_os("CATENA_CONSOLE_SCALE").is_some() {
        suite.add("console::scale".to_owned(), measure);
    }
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

/// All requests for products fail, because the only instance of the inventory service is dead.
async fn an_alert_leads_to_its_log_line_and_the_canary(chain: &mut Chain) -> Result<()> {
    let script = script("incident.js")?;
    let database = format!("--collector-database={}", chain.sqlite("traces"));
    chain.add_with(
        "collector",
        &["collector"],
        &[&database, "--collector-resolution=200ms"],
    )?;

    let split = "upstreams: { catena-inventory: { split: [{ weight: 10 }, { version: '2', weight: 90 }] } }";
    let store = chain.store.client(0)?;
    store
        .put("/config/v1/default/_shared/canary.yaml", split)
        .await?;
    store
        .put("/services/catena-inventory/1", "127.0.0.1:1")
        .await?;

    let console = start_alone(chain).await?;
    chain.add_with("old", &["gateway"], &["--service-version=1"])?;
    console
        .wait_for("charts?service=gateway", "version=1")
        .await?;
    console
        .change(with_fields(
            console.edit("gateway", "{}").await?,
            &[("name", "notes.yaml")],
        ))
        .await?;

    // A version is new only if the collector has known the service without it for two buckets.
    tokio::time::sleep(Duration::from_secs(1)).await;
    chain.kill("old")?;
    chain.add_with(
        "new",
        &["gateway"],
        &["--service-version=2", "--trace-sampling=1"],
    )?;

    let load = async {
        loop {
            let _fails = chain.gateway.request("GET", "/products/tea", "", "").await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };

    let args = [&*console.address];
    tokio::select! {
        result = run(&script, &args) => result?,
        () = load => unreachable!(),
    };

    let split = chain.ctl("config get _shared canary.yaml").await?.concat();
    ensure!(split.contains("version: '2', weight: 0"), "{split}");
    Ok(())
}

/// Writes `docs/console.png`, after half a minute of orders. The machine needs a Chinese font.
async fn take_picture(chain: &mut Chain) -> Result<()> {
    let script = script("picture.js")?;
    let console = start_with_chain(chain).await?;
    chain.gateway.add_product("tea", 1000).await?;
    chain.gateway.deposit("ann", 1000 * PRICE).await?;
    for number in 0..150 {
        chain.gateway.place("ann", &number.to_string(), 1).await?;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let file = root().join("docs/console.png").display().to_string();
    run(&script, &[&console.address, &file]).await.map(drop)
}

/// Prints how long Chromium needs for a full file of the collector, a large trace, a large store and
/// many instances.
#[tokio::main(flavor = "current_thread")]
async fn measure() -> Result<()> {
    let (script, mut chain) = (script("scale.js")?, Chain::new(Target::Catena).await?);
    let result = with_time_limit(TIME_LIMIT, async {
        let console = start_with_chain(&mut chain).await?;
        fill_store(&chain).await?;
        fill_collector(&chain).await?;
        console
            .wait_for("charts?service=shop-0&since=24h", "New version 3")
            .await?;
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

/// Fills the default size of the file with a day of 20 services: figures of 20 routes each, and
/// 560,000 traces of one span, which is the worst case for a search. One trace in 100 has failed.
async fn fill_collector(chain: &Chain) -> Result<()> {
    const NO_TABLES: Tables = Tables::new("test", &[]);

    let file = Database::connect(&chain.sqlite("traces"), &NO_TABLES)
        .await?
        .patient();
    let (now, day_ms) = (now_ms(), 86_400_000);
    for service in 0..20_i64 {
        let insert =
            "INSERT INTO resources (id, received_ms, service, attributes) VALUES (?, ?, ?, x'')";
        file.execute(insert, values![service, now, format!("shop-{service}")])
            .await?;
    }

    // The collector gives positive numbers to the traces that arrive meanwhile.
    let traces = "WITH RECURSIVE n(i) AS (SELECT ? UNION ALL SELECT i + 1 FROM n LIMIT 10000)
        INSERT INTO traces (number, id, received_ms, start_us, end_us, spans, errors, dropped)
        SELECT i - 1000000, randomblob(16), ?, us, us + i * 7919 % 100000, 1, i % 100 = 0, 0 FROM (SELECT i, ? + i * 154000 AS us FROM n)";
    let spans = "INSERT INTO spans (trace, id, start_us, duration_us, resource, kind, name, error, event_names, attributes, events, links)
        SELECT number, 1, start_us, end_us - start_us, -number % 20, 2, 'GET /route-' || (-number / 20 % 20), IIF(errors, '500', NULL), '',
            zeroblob(190), x'', x'' FROM traces WHERE number BETWEEN ? - 1000000 AND -1";
    for first in (0..560_000_i64).step_by(10_000) {
        file.execute(traces, values![first, now, (now - day_ms) * 1000])
            .await?;
        file.execute(spans, values![first]).await?;
    }

    let latencies = Vec::from_iter((30..45).map(|bucket| (bucket, 10)));
    let figures = json!({"count": 150, "errors": 1, "latencies": latencies});
    for bucket in 0..287 {
        let (start_ms, version) = (
            (now - day_ms) / 300_000 * 300_000 + (bucket + 1) * 300_000,
            (bucket / 72).to_string(),
        );
        let key = |line: i32| json!({"service": format!("shop-{}", line % 20), "version": version, "route": format!("GET /route-{}", line / 20)});
        let lines = json!({
            "figures": Vec::from_iter((0..400).map(|line| (key(line), &figures))),
            "versions": [[{"service": "shop-0", "version": version}, start_ms]],
        });

        let insert = "INSERT INTO history (writer, start_ms, end_ms, written_ms, series, lines) VALUES (0, ?, ?, ?, x'', ?)";
        file.execute(
            insert,
            values![
                start_ms,
                start_ms + 300_000,
                now_ms(),
                lines.to_string().into_bytes()
            ],
        )
        .await?;
    }

    file.close().await;
    Ok(())
}

async fn send_trace(chain: &Chain) -> Result<String> {
    let (trace, start) = ("ab".repeat(16), now_ms() * 1_000_000);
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
