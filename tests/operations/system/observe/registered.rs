//! The figures and spans of programs behind `catena register`.

use std::fs;

use anyhow::{Context, Result};
use axum::{Router, extract::Request};
use catena_collector::topology::{NodeKind, Topology};
use framework::{RunningTool, Tool, case, free_port, http_get, http_request, programs::python};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    Case,
    fixture::Chain,
    observe::{trace_peers::PYTHON_SDK, traces::start_collector},
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(callers_measure_a_program_and_its_absence),
    case!(agents_reach_a_collector_with_a_key_that_starts_later),
];

/// A server whose instance of `shop` is registered with a command that prints its variables.
struct Shop {
    address: String,
    register: RunningTool,
    /// The path and the header `traceparent` of each request.
    requests: watch::Receiver<Vec<(String, String)>>,
    _server: AbortOnDropHandle<std::io::Result<()>>,
}

impl Shop {
    async fn start(chain: &Chain) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, (seen, requests)) = (listener.local_addr()?, watch::channel(Vec::new()));
        let routes = Router::new().fallback(async move |request: Request| {
            let parent = request.headers().get("traceparent");
            let parent = parent.and_then(|it| it.to_str().ok()).unwrap_or("");
            seen.send_modify(|all| all.push((request.uri().path().to_owned(), parent.to_owned())));
        });

        let register = Tool::new(framework::catena_binary())
            .env("CATENA_ENDPOINTS", &chain.store.endpoints())
            .env("OTEL_RESOURCE_ATTRIBUTES", "team=tea");
        let flags = format!(
            "register shop --url=http://{address} --id=one --service-version=1,5 --health=/up --drain-delay=1ms -- sh -c"
        );

        let command = "env; echo printed; exec sleep 600";
        Ok(Self {
            address: address.to_string(),
            register: register.spawn(&Vec::from_iter(flags.split(' ').chain([command])))?,
            requests,
            _server: AbortOnDropHandle::new(tokio::spawn(
                axum::serve(listener, routes).into_future(),
            )),
        })
    }
}

async fn callers_measure_a_program_and_its_absence(chain: &mut Chain) -> Result<()> {
    start_collector(chain)?;
    chain.add("gateway", &["gateway"])?;
    let (shop, file) = (Shop::start(chain).await?, chain.path("routes.yaml"));
    fs::write(
        &file,
        "gateway: { routes: [{ path: /shop, service: shop }] }",
    )?;
    chain
        .ctl(&format!("config put gateway routes.yaml {file}"))
        .await?;
    let node = async || {
        for _ in 0..5 {
            http_get(&chain.gateway.address, "/shop").await.ok()?;
        }
        let output = chain.catena("ctl topology --format json").await.ok()?;
        let topology: Topology = serde_json::from_str(&output.stdout).ok()?;
        topology.nodes.into_iter().find(|it| it.name == "shop")
    };
    poll(
        "the instance has figures, and the gateway has checked it",
        async || {
            let node = node().await.filter(|it| it.kind == NodeKind::Service)?;
            let is_checked = shop.requests.borrow().iter().any(|it| it.0 == "/readyz");
            node.instances.get("one")?.p50_ms.filter(|_| is_checked)
        },
    )
    .await?;
    for (path, parent) in shop.requests.borrow().iter() {
        assert_eq!(parent.ends_with("-00"), path != "/shop", "{path} {parent}");
    }

    shop.register.terminate().await?;
    poll(
        "calls without an instance count against the service",
        async || {
            node().await.filter(|it| {
                it.summary.count >= it.instances["one"].count + 20 && it.summary.error_ratio > 0.0
            })
        },
    )
    .await
    .map(drop)
}

async fn agents_reach_a_collector_with_a_key_that_starts_later(chain: &mut Chain) -> Result<()> {
    let shop = Shop::start(chain).await?;
    let output = shop.register.wait_for_output("printed").await?;
    let variables = output.lines().filter(|line| line.starts_with("OTEL_"));
    let variables = Vec::from_iter(variables.filter_map(|line| line.split_once('=')));
    let attributes = "service.instance.id=one,service.version=1%2C5,team=tea";
    for expected in [
        ("OTEL_SERVICE_NAME", "shop"),
        ("OTEL_RESOURCE_ATTRIBUTES", attributes),
    ] {
        assert!(variables.contains(&expected), "{variables:?}");
    }
    let relay = variables.iter().find_map(|it| it.1.strip_prefix("http://"));
    let without_secret = http_request(relay.context("no endpoint")?, "POST", "/v1/traces", "{}");
    assert_eq!(without_secret.await?.status, 403);

    let file = chain.path("auth.yaml");
    chain.catena(&format!("ctl auth init {file}")).await?.ok()?;
    chain.set("auth", &file);
    start_collector(chain)?;
    let (agent, port) = (python("traced_service.py", PYTHON_SDK)?, free_port());
    let agent = variables
        .iter()
        .fold(agent, |tool, it| tool.env(it.0, it.1));
    let agent = agent
        .env("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
        .env("OTEL_BSP_SCHEDULE_DELAY", "100")
        .spawn(&[&port.to_string(), &shop.address])?;
    agent.wait_for_output("listening").await?;
    // `mailer` exports over gRPC, and `stock-check` over HTTP.
    poll("both have sent spans", async || {
        http_request(&format!("127.0.0.1:{port}"), "POST", "/hook", "{}")
            .await
            .ok()?;
        for service in ["mailer", "stock-check"] {
            let found = chain
                .catena(&format!("ctl trace ls --service {service}"))
                .await
                .ok()?;
            found.stdout.lines().nth(1)?;
        }
        Some(())
    })
    .await
}
