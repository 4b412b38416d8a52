//! Spring Cloud Alibaba and Dubbo, with only an address and a password.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use framework::{
    RunningTool, Tool, eventually, http_get, http_request_with,
    programs::{OWN_ADDRESS, maven_project},
    root,
};
use tokio::time::sleep;

use crate::{
    Installed, OUTAGE, STEP_TIMEOUT,
    cluster::{Cluster, PASSWORD, USER},
    program::source,
};

pub(crate) fn install_spring() -> Installed {
    maven_project(
        "nacos-spring",
        &root().join("docs/examples/spring-cloud-alibaba"),
        &[],
    )
}

pub(crate) fn install_dubbo() -> Installed {
    maven_project("nacos-dubbo", &source("dubbo"), &[])
}

fn start_spring(java: &Tool, cluster: &Cluster, port: u16) -> Result<RunningTool> {
    java.spawn(&[
        &format!("-Duser.home={}/{port}", cluster.dir.path().display()),
        "shop.Shop",
        &format!("--server.port={port}"),
        &format!("--spring.cloud.nacos.server-addr={}", cluster.addresses()),
        &format!("--spring.cloud.nacos.username={USER}"),
        &format!("--spring.cloud.nacos.password={PASSWORD}"),
    ])
}

/// The example is routed by the gateway, finds and calls a built-in service, is a listener, and gets
/// canary documents. `store` has the flags of `up` that select the store.
pub(crate) async fn spring_example(java: Tool, store: String) -> Result<()> {
    let cluster = Cluster::start_with(1, &store).await?;
    let routes = "gateway: { routes: [{ path: '/shop/{*rest}', service: shop }] }";
    cluster.ctl("config put gateway routes.yaml -", routes)?;
    cluster.ctl("config put default_group shop.yaml -", "greeting: first")?;
    let dir = cluster.dir.path().display();
    let token = cluster.ctl(
        &format!("auth token ann --scope admin --ttl 1h --auth {dir}/auth.yaml"),
        "",
    )?;
    let shop = start_spring(&java, &cluster, 8090)?;
    let authorization = format!("Bearer {}", token.trim());
    let headers = [("authorization", authorization.as_str())];
    let expect = async |path: &str, expected: &str| {
        let found = eventually(path, STEP_TIMEOUT, async || {
            let response = http_request_with("127.0.0.1:8080", "GET", path, &headers, "").await?;
            ensure!(response.body == expected, "{response:?}");
            Ok(())
        });
        found.await.with_context(|| shop.output())
    };
    expect("/shop/greeting", "first").await?;
    expect("/shop/instances/user", r#"["127.0.0.1:50051"]"#).await?;
    let alice = r#"{"name":"Alice","email":"alice@example.com"}"#;
    let created = http_request_with("127.0.0.1:8080", "POST", "/users", &headers, alice).await?;
    ensure!(created.body.contains("Alice"), "{created:?}");
    expect("/shop/hello/1", "first, Alice").await?;
    cluster.ctl("config put default_group shop.yaml -", "greeting: second")?;
    expect("/shop/greeting", "second").await?;

    let listeners = cluster.ctl("config listeners default_group", "")?;
    let id = listeners
        .split_whitespace()
        .find(|word| word.starts_with("nacos2-"));
    let id = id.with_context(|| listeners.clone())?;
    cluster.ctl(
        &format!("config gray put default_group shop.yaml one - --id {id}"),
        "greeting: canary",
    )?;
    expect("/shop/greeting", "canary").await
}

/// A consumer of Dubbo that starts first finds its provider, and later a second one. Two services of
/// Spring call each other. None of these calls fails while the leader and its gateway are dead.
pub(crate) async fn calls_outlive_the_leader(spring: Tool, java: Tool) -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let registry = format!(
        "nacos://{}?username={USER}&password={PASSWORD}",
        cluster.addresses()
    );
    let java = java.env("DUBBO_IP_TO_BIND", OWN_ADDRESS);
    let start = |role: &str, number: u8| {
        let home = format!(
            "-Duser.home={}/{role}{number}",
            cluster.dir.path().display()
        );
        java.spawn(&[&home, "demo.Greeting", role, &registry])
    };
    let consumer = start("consumer", 0)?;
    let mut providers = Vec::new();
    for number in 0..2 {
        let provider = start("provider", number)?;
        let expected = format!("hello ann from {}", provider.id());
        let called = eventually(
            "the consumer calls the provider",
            STEP_TIMEOUT,
            async || {
                ensure!(consumer.output().contains(&expected));
                Ok(())
            },
        );
        called
            .await
            .with_context(|| consumer.output() + &provider.output())?;
        providers.push(provider);
    }
    let mappings = cluster.ctl("config ls mapping", "")?;
    ensure!(mappings.contains("demo.Greeter"), "{mappings}");

    let ports = [8090, 8091];
    let _shops = [
        start_spring(&spring, &cluster, ports[0])?,
        start_spring(&spring, &cluster, ports[1])?,
    ];
    let call_each_other = async || -> Result<()> {
        for address in ports.map(|port| format!("127.0.0.1:{port}")) {
            let found = http_get(&address, "/shop/instances/shop").await?;
            ensure!(
                ports
                    .iter()
                    .all(|port| found.body.contains(&port.to_string())),
                "{found:?}"
            );
            let called = http_get(&address, "/shop/any-greeting").await?;
            ensure!(called.body == "hello", "{called:?}");
        }
        Ok(())
    };
    eventually("the shops are known", STEP_TIMEOUT, async || {
        call_each_other().await
    })
    .await?;

    let printed_before = consumer.output().len();
    cluster.kill(cluster.leader().await?)?;
    let killed_at = Instant::now();
    while killed_at.elapsed() < OUTAGE {
        call_each_other().await?;
        sleep(Duration::from_millis(200)).await;
    }
    let printed = consumer.output().split_off(printed_before);
    ensure!(
        printed.contains("hello ann") && !printed.contains("failed:"),
        "{printed}"
    );
    Ok(())
}
