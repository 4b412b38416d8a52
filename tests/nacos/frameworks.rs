//! Spring Cloud Alibaba and Dubbo, with only an address and a password.

use anyhow::{Context, Result, ensure};
use framework::{
    Tool, eventually, http_request_with,
    programs::{OWN_ADDRESS, maven_project},
    root,
};

use crate::{
    Installed, STEP_TIMEOUT,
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

/// The example is routed by the gateway, finds a built-in service, is a listener, and gets canary
/// documents.
pub(crate) async fn spring_cloud_alibaba(java: Tool) -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let routes = "gateway: { routes: [{ path: '/shop/{*rest}', service: shop }] }";
    cluster.ctl("config put gateway routes.yaml -", routes)?;
    cluster.ctl("config put default_group shop.yaml -", "greeting: first")?;
    let dir = cluster.dir.path().display();
    let token = cluster.ctl(
        &format!("auth token ann --ttl 1h --auth {dir}/auth.yaml"),
        "",
    )?;
    let shop = java.spawn(&[
        &format!("-Duser.home={dir}"),
        "shop.Shop",
        &format!("--spring.cloud.nacos.username={USER}"),
        &format!("--spring.cloud.nacos.password={PASSWORD}"),
    ])?;
    let authorization = format!("Bearer {}", token.trim());
    let expect = async |path: &str, expected: &str| {
        let found = eventually(path, STEP_TIMEOUT, async || {
            let headers = [("authorization", authorization.as_str())];
            let response = http_request_with("127.0.0.1:8080", "GET", path, &headers, "").await?;
            ensure!(response.body == expected, "{response:?}");
            Ok(())
        });
        found.await.with_context(|| shop.output())
    };
    expect("/shop/greeting", "first").await?;
    expect("/shop/instances/user", r#"["127.0.0.1:50051"]"#).await?;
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

/// A consumer that starts first finds its provider, and later a second one.
pub(crate) async fn dubbo(java: Tool) -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let registry = format!(
        "nacos://{}?username={USER}&password={PASSWORD}",
        Cluster::address(0)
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
    Ok(())
}
