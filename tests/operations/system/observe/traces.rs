//! The traces of the chain, in the built-in collector.

use std::{collections::BTreeSet, fs, time::UNIX_EPOCH};

use anyhow::{Context, Result};
use axum::{Router, routing::post};
use catena_collector::traces::Trace;
use framework::{case, free_port, http_get, http_request};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use crate::{
    Case,
    fixture::Chain,
    gateway::{PRICE, text},
    orders::{authentication, commands},
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(one_trace_covers_an_order_across_crashes),
    case!(spans_have_no_secrets_and_need_the_key),
    case!(a_collector_that_hangs_fails_no_request),
    case!(a_damaged_file_stops_no_other_service),
    case!(a_search_finds_the_traces_of_collectors_on_all_machines),
];

/// Records all traces, and starts a collector.
pub(crate) fn start_collector(chain: &mut Chain) -> Result<()> {
    chain.set("trace-sampling", "1");
    chain.set("collector-database", &chain.sqlite("traces"));
    chain.add("collector", &["collector"])
}

/// Creates a product and a balance, and waits until all services have found the collector.
pub(crate) async fn open_shop(chain: &Chain, user: &str) -> Result<()> {
    chain.gateway.add_product("tea", 1000).await?;
    chain.gateway.deposit(user, 1000 * PRICE).await?;

    for (service, path) in [
        ("order", "/orders"),
        ("inventory", "/products"),
        ("payment", "/balance"),
        ("notification", "/notifications"),
    ] {
        let search = format!("ctl trace ls --service catena-{service} --name /");
        poll(&search, async || {
            chain.gateway.get(path).await.ok()?;
            chain
                .catena(&search)
                .await
                .ok()?
                .stdout
                .contains("gateway")
                .then_some(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until the trace of an order has these spans, each given as its service and a part of its name.
pub(crate) async fn trace_of_order(chain: &Chain, order: &str, spans: &[&str]) -> Result<Trace> {
    let search = format!("trace ls --attribute messaging.message.key={order}");
    let found = chain.ctl_until(&search, |lines| lines.len() > 1).await?;
    trace_with(chain, &found[1][..32], spans).await
}

pub(crate) async fn trace_with(chain: &Chain, id: &str, spans: &[&str]) -> Result<Trace> {
    let is_complete = |lines: &[String]| {
        let trace: Trace = serde_json::from_str(&lines[0]).unwrap_or_default();
        let mut spans = spans.iter().filter_map(|span| span.split_once(' '));
        spans.all(|(service, name)| {
            trace
                .rows
                .iter()
                .any(|row| row.service == service && row.name.contains(name))
        })
    };
    let lines = chain
        .ctl_until(&format!("trace {id} --json"), is_complete)
        .await?;
    Ok(serde_json::from_str(&lines[0])?)
}

/// Waits until the topology has these edges, each given as the starts of its two ends.
pub(crate) async fn wait_for_edges(chain: &Chain, edges: &[(&str, &str)]) -> Result<()> {
    let has = |lines: &[String], (from, to): &(&str, &str)| {
        lines
            .iter()
            .any(|line| line.starts_with(&format!("{from} {to}")))
    };
    let topology = chain.ctl_until("topology", |lines| {
        edges.iter().all(|edge| has(lines, edge))
    });
    topology.await.map(drop)
}

/// The edges that every order has.
pub(crate) const EDGES: [(&str, &str); 6] = [
    ("gateway", "catena-order"),
    ("catena-order", "catena-inventory"),
    ("catena-order", "catena-payment"),
    ("catena-order", "queue"),
    ("catena-inventory", "sqlite:inventory"),
    ("catena-payment", "cache"),
];

async fn one_trace_covers_an_order_across_crashes(chain: &mut Chain) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    chain.set(
        "notification-webhooks",
        &format!("http://{}/hook", listener.local_addr()?),
    );
    chain.set(
        "notification-webhook-secret",
        &format!("whsec_{}", "abcd".repeat(8)),
    );
    let hook = axum::serve(listener, Router::new().route("/hook", post(async || "")));
    let _hook = AbortOnDropHandle::new(tokio::spawn(hook.into_future()));
    chain.set("queue-lease-time", "1s");
    chain.set("log-level", "info");
    start_collector(chain)?;
    chain.start_separately(&[]).await?;
    open_shop(chain, "ann").await?;
    let first = chain.gateway.place("ann", "first", 1).await?;
    assert_eq!(chain.gateway.result("ann", &first).await?, "CONFIRMED");
    let trace = trace_of_order(chain, &first, &["catena-payment process"]).await?;
    wait_for_edges(chain, &EDGES).await?;

    // Only the first order is sure to call the inventory service: later ones may get a cached price.
    for (process, service) in [("gateway", "gateway"), ("inventory", "catena-inventory")] {
        let log = chain.process(process)?.wait_for_output(&trace.id).await?;
        let line = log.lines().find(|line| line.contains(&trace.id));
        let line: Value = serde_json::from_str(line.context("no line")?)?;
        assert_eq!(
            (text(&line["trace-id"]), text(&line["service"])),
            (&*trace.id, service)
        );
    }

    let has_line = |lines: &[String]| {
        let is_line =
            |it: &String| it.contains("gateway INFO request") && it.contains("route=/orders");
        lines
            .windows(2)
            .any(|it| it[0].contains("POST /orders") && is_line(&it[1]))
    };
    chain
        .ctl_until(&format!("trace {}", trace.id), has_line)
        .await?;

    // The order waits for the payment service, while the order service is killed.
    chain.kill("payment")?;
    let order = chain.gateway.place("ann", "a", 1).await?;
    let begun = trace_of_order(
        chain,
        &order,
        &[
            "gateway POST /orders",
            "catena-order payment-commands publish",
        ],
    )
    .await?;
    chain.kill("order")?;
    chain.start("payment")?;
    chain.start("order")?;
    assert_eq!(chain.gateway.result("ann", &order).await?, "CONFIRMED");
    let spans = [
        "catena-payment process",
        "catena-inventory UPDATE reservations",
        "catena-notification process",
        "catena-notification POST",
    ];
    let trace = trace_with(chain, &begun.id, &spans).await?;

    chain.kill("collector")?;
    chain.start("collector")?;
    let waterfall = chain.ctl(&format!("trace {}", trace.id)).await?;
    for row in &trace.rows {
        assert!(
            waterfall.iter().any(|line| line.starts_with(&row.id)),
            "{row:?}"
        );
    }
    for (args, hint) in [
        ("ls --service order", "did you mean catena-order?"),
        (&"1".repeat(32), "not sampled"),
        ("12", "32 hex"),
    ] {
        poll(hint, async || {
            chain
                .catena(&format!("ctl trace {args}"))
                .await
                .ok()?
                .err()
                .ok()
                .filter(|it| it.contains(hint))
        })
        .await?;
    }
    Ok(())
}

async fn spans_have_no_secrets_and_need_the_key(chain: &mut Chain) -> Result<()> {
    let file = chain.path("auth.yaml");
    chain.catena(&format!("ctl auth init {file}")).await?.ok()?;
    chain.set("auth", &file);
    chain.gateway = authentication::client(chain, "hushed-user --scope admin").await?;
    start_collector(chain)?;
    chain.start_together().await?;
    open_shop(chain, "hushed-user").await?;
    let order = chain.gateway.place("", "hushed-key", 1).await?;
    let trace = trace_of_order(
        chain,
        &order,
        &["catena-inventory UPDATE", "catena-notification process"],
    )
    .await?;
    let services = BTreeSet::from_iter(trace.rows.iter().map(|row| &row.service));
    assert_eq!(services.len(), 5, "{services:?}");

    let address = chain.address("collector", "collector").to_owned();
    for (method, path) in [
        ("POST", "/v1/traces"),
        ("POST", "/v1/logs"),
        ("POST", "/v3/segments"),
        ("POST", "/api/v2/spans"),
        ("POST", "/skywalking.v3.TraceSegmentReportService/collect"),
        ("GET", &format!("/v1/traces/{}", trace.id)),
    ] {
        let status = async || {
            Some(
                http_request(&address, method, path, "{}")
                    .await
                    .ok()?
                    .status,
            )
            .filter(|it| *it < 500)
        };
        assert_eq!(poll(path, status).await?, 403);
    }
    let key = chain.ctl("trace key").await?.concat();
    let key = key.strip_prefix("catena-trace-key=").context("no header")?;

    chain.kill("collector")?;
    let stored = stored_values(chain).await?;
    // The user is in many statements, and is also in a path, and the key of the message with the order's result.
    let as_key = "messaging.message.key\u{fffd}hushed-user";
    let stored = stored.replace(as_key, "");
    let stored = stored.replace("/admin/balances/hushed-user/deposits", "");
    assert!(stored.contains("db.query.text"));
    let token = chain.gateway.token.as_deref().context("no token")?;
    for secret in [&token[token.len() - 20..], key, "hushed"] {
        let leak = stored.lines().find(|line| line.contains(secret));
        assert_eq!(leak, None, "{secret}");
    }
    Ok(())
}

/// All values in the collector's database, one in each line. The file's own bytes would not do: pages split
/// values, and keep fragments of rows that have moved.
async fn stored_values(chain: &Chain) -> Result<String> {
    let database = commands::database(chain, "traces").await?;
    let list = "SELECT t.name, c.name FROM sqlite_master t, pragma_table_info(t.name) c WHERE t.type = 'table'";

    let mut stored = String::new();
    for found in database.query(list, Vec::new()).await? {
        let (table, column) = (found.text(0)?, found.text(1)?);
        let select =
            format!("SELECT CAST([{column}] AS BLOB) FROM {table} WHERE [{column}] IS NOT NULL");
        for row in database.query(&select, Vec::new()).await? {
            stored += &String::from_utf8_lossy(&row.bytes(0)?);
            stored.push('\n');
        }
    }
    Ok(stored)
}

async fn a_collector_that_hangs_fails_no_request(chain: &mut Chain) -> Result<()> {
    chain.set("collector-ttl", "10m");
    start_collector(chain)?;
    chain.start_together().await?;
    open_shop(chain, "ann").await?;
    chain.process("collector")?.signal(Signal::STOP)?;

    let order = chain.gateway.place("ann", "a", 1).await?;
    assert_eq!(chain.gateway.result("ann", &order).await?, "CONFIRMED");

    poll("spans are dropped", async || {
        assert_eq!(chain.gateway.get("/products").await.ok()?.status, 200);
        let metrics = http_get(&chain.gateway.admin_address(), "/metrics")
            .await
            .ok()?
            .body;
        let is_dropped =
            |line: &str| line.starts_with("catena_spans_dropped_total{") && !line.ends_with(" 0");
        metrics.lines().any(is_dropped).then_some(())
    })
    .await
}

async fn a_damaged_file_stops_no_other_service(chain: &mut Chain) -> Result<()> {
    fs::write(chain.path("traces.db"), "damaged".repeat(1000))?;
    chain.set("collector-database", &chain.sqlite("traces"));
    chain.add("all", &["collector", "gateway", "inventory"])?;
    chain.gateway.get_until("/products", |_| true).await?;
    poll("the error names the file", async || {
        let error = chain.catena("ctl trace ls").await.ok()?.err().ok()?;
        (error.contains("traces.db") && error.contains("delete the file")).then_some(())
    })
    .await?;

    let body = json!({"resourceSpans": []}).to_string();
    let refused = http_request(
        chain.address("all", "collector"),
        "POST",
        "/v1/traces",
        &body,
    );
    assert_eq!(refused.await?.status, 503);
    Ok(())
}

async fn a_search_finds_the_traces_of_collectors_on_all_machines(chain: &mut Chain) -> Result<()> {
    let mut ids = Vec::new();
    // The last two have different files on one machine.
    for machine in 1..=3_u8 {
        let (name, id) = (format!("collector-{machine}"), format!("{machine:032x}"));
        let address = format!("127.0.0.{}:{}", machine.min(2), free_port());
        let listen = format!("--collector-listen={address}");
        let database = format!("--collector-database={}", chain.sqlite(&name));
        chain.add_with(&name, &[], &["collector", &listen, &database])?;

        let now = UNIX_EPOCH.elapsed()?.as_nanos().to_string();
        let span = json!({"traceId": id, "spanId": &id[16..], "name": "work", "startTimeUnixNano": now, "endTimeUnixNano": now});
        let service = json!({"key": "service.name", "value": {"stringValue": "shop"}});
        let body = json!({"resourceSpans": [{"resource": {"attributes": [service]}, "scopeSpans": [{"spans": [span]}]}]});
        poll("the collector takes the span", async || {
            let response = http_request(&address, "POST", "/v1/traces", &body.to_string()).await;
            (response.ok()?.status == 200).then_some(())
        })
        .await?;
        ids.insert(0, id);
    }

    let listed = |lines: &[String]| {
        Vec::from_iter(
            lines
                .iter()
                .skip(1)
                .filter_map(|it| Some(it.get(..32)?.to_owned())),
        )
    };

    chain
        .ctl_until("trace ls --service shop", |lines| listed(lines) == ids)
        .await?;

    for (at, id) in ids.iter().enumerate() {
        trace_with(chain, id, &["shop work"]).await?;
        let next_page = format!("trace ls --service shop --after {id}");
        chain
            .ctl_until(&next_page, |lines| listed(lines) == ids[at + 1..])
            .await?;
    }

    let search = async |traces: usize, warning: &str| {
        poll(
            &format!("{traces} traces and the warning {warning:?}"),
            async || {
                let output = chain.catena("ctl trace ls").await.ok()?;
                let is_told =
                    output.stderr.lines().count() == 3 - traces && output.stderr.contains(warning);
                (is_told && output.stdout.matches("shop").count() == traces).then_some(())
            },
        )
        .await
    };

    search(3, "").await?;
    chain.process("collector-2")?.signal(Signal::TERM)?;
    search(2, "is missing: it is not running").await?;
    chain.process("collector-1")?.signal(Signal::STOP)?;
    search(1, "collector 127.0.0.1").await
}
