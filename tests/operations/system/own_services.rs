//! A team's own services beside the built-in ones: the example with etcd's client, and a clash of names.

use std::fs;

use anyhow::{Result, ensure};
use framework::{
    Cluster, Setup, Suite, Target, Tool, case, free_port,
    programs::{Release, go_examples, root},
    with_time_limit,
};
use serde_json::json;

use crate::{Case, TIME_LIMIT, fixture::Chain, gateway::Gateway, poll};

pub(crate) const CASES: &[Case] = &[case!(namesakes_get_only_their_own_calls)];

pub(crate) fn add(suite: &mut Suite) {
    for (name, is_embedded) in [("embedded", true), ("etcd", false)] {
        let name = format!("own_services::go_example_with_{name}_registry");
        suite.add(name, move || run_go_example(is_embedded));
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run_go_example(is_embedded: bool) -> Result<()> {
    let greeter = Tool::new(go_examples()?.join("etcd-client"));
    let dir = tempfile::tempdir()?;
    let [gateway, user, client, peer] = [(); 4].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut args = vec![
        "run".to_owned(),
        "gateway".to_owned(),
        "user".to_owned(),
        "--user-database=store:".to_owned(),
        "--user-numbering=counted".to_owned(),
        format!("--gateway-listen={gateway}"),
        format!("--user-listen={user}"),
    ];

    let etcd = match is_embedded {
        true => None,
        false => Some(Cluster::start(Setup::new(Target::Etcd(Release::V37), 1)).await?),
    };
    let endpoints = etcd
        .as_ref()
        .map_or(format!("http://{client}"), Cluster::endpoints);
    match is_embedded {
        true => args.extend([
            "--registry=embedded".to_owned(),
            format!("--data-dir={}", dir.path().display()),
            format!("--listen-client-urls={endpoints}"),
            format!("--advertise-client-urls={endpoints}"),
            format!("--listen-peer-urls=http://{peer}"),
        ]),
        false => args.push(format!("--endpoints={endpoints}")),
    }

    let catena = Tool::new(framework::catena_binary());
    let _services = catena.spawn(&args)?;
    let ctl = catena
        .env("CATENA_ENDPOINTS", &endpoints)
        .leading_arg("ctl");

    let greeter = greeter.leading_arg("-listen=127.0.0.1:0");
    let greeter = greeter.leading_arg(&format!("-endpoints={endpoints}"));
    with_time_limit(
        TIME_LIMIT,
        follow_the_manual(&ctl, &greeter, &Gateway::at(gateway)),
    )
    .await
}

/// The example with etcd's client in `docs/services/gin.md`.
async fn follow_the_manual(ctl: &Tool, greeter: &Tool, gateway: &Gateway) -> Result<()> {
    let publish = async |application: &str, document: &str, text: &str| {
        let put = ["config", "put", application, document, "-"];
        let is_published = async || ctl.run_with_input(&put, text).ok()?.ok().ok();
        poll("the document is published", is_published).await
    };
    let expect_greeting = async |text: &str| {
        poll(text, async || {
            let response = gateway.request("GET", "/hello/1", "", "").await.ok()?;
            (response.body == json!({ "text": text })).then_some(())
        })
        .await?;
        gateway
            .get_until("/greet/1", |data| data["text"] == text)
            .await
    };
    let alice = json!({"name": "Alice", "email": "alice@example.com"});
    gateway
        .call("POST", "/users", "alice", alice)
        .await?
        .data(201)?;
    let running = greeter.spawn::<&str>(&[])?;
    running.wait_for_output("registered as").await?;
    let routes = fs::read_to_string(root().join("docs/examples/go/etcd-client/routes.yaml"))?;
    publish("gateway", "routes.yaml", &routes).await?;
    expect_greeting("Hello, Alice").await?;
    assert_eq!(gateway.get("/greet/2").await?.status, 404);

    publish("greeter", "config.json", r#"{"greeting": "Good morning"}"#).await?;
    expect_greeting("Good morning, Alice").await?;

    let (code, log) = running.terminate().await?;
    ensure!(code == 0, "{log}");
    poll("the instance is gone", async || {
        let response = gateway.request("GET", "/hello/1", "", "").await.ok()?;
        (response.error() == "503 NO_INSTANCE").then_some(())
    })
    .await
}

/// The store stands in for the other service: it speaks gRPC, but has other methods.
async fn namesakes_get_only_their_own_calls(chain: &mut Chain) -> Result<()> {
    let (endpoints, other) = (chain.store.endpoints(), chain.store.members[0].address());
    let put = format!("etcdctl --endpoints {endpoints} put /services/user/theirs {other}");
    chain.catena(&put).await?.ok()?;
    chain.add("gateway", &["gateway"])?;
    chain.add_with(
        "user",
        &["user"],
        &["--user-database=store:", "--user-ttl=3s"],
    )?;
    chain.gateway.get_until("/users", |_| true).await?;
    for _ in 0..40 {
        chain.gateway.get("/users").await?.data(200)?;
    }

    let routes = chain.path("routes.yaml");
    fs::write(
        &routes,
        "gateway: {routes: [{path: /etcdserverpb.KV/Range, service: user}]}",
    )?;
    chain
        .ctl(&format!("config put gateway routes.yaml {routes}"))
        .await?;
    let get = format!("etcdctl --endpoints {} get a", chain.gateway.address);
    poll("the route applies", async || {
        chain.catena(&get).await.ok()?.ok().ok()
    })
    .await?;
    for _ in 0..10 {
        chain.catena(&get).await?.ok()?;
    }

    for command in ["ctl svc ls", "ctl svc ls user"] {
        let warning = chain.catena(command).await?.stderr;
        ensure!(
            warning.contains("not of the built-in service: theirs."),
            "{warning}"
        );
    }

    // A gateway that has never seen the team's service does not take the built-in one for it.
    let delete = format!("etcdctl --endpoints {endpoints} del /services/user/theirs");
    chain.catena(&delete).await?.ok()?;
    chain.kill("gateway")?;
    chain.start("gateway")?;
    chain.gateway.get_until("/users", |_| true).await?;
    let refusal = chain
        .catena(&format!("{get} --command-timeout 1s"))
        .await?
        .stderr;
    ensure!(
        !refusal.is_empty() && !refusal.contains("Unimplemented"),
        "{refusal}"
    );
    let listed = chain.catena("routes").await?.stdout;
    let route = listed
        .lines()
        .find(|line| line.contains("/etcdserverpb.KV/Range"));
    ensure!(
        route.is_some_and(|route| route.contains("no instance")),
        "{listed}"
    );
    chain.catena(&put).await?.ok()?;

    chain.kill("user")?;
    poll("the gateway knows no built-in instance", async || {
        let response = chain.gateway.request("GET", "/users", "", "").await.ok()?;
        (response.error() == "503 NO_INSTANCE").then_some(())
    })
    .await?;
    Ok(())
}
