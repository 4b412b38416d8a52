//! What an operator does and sees: the mirror, `catena ctl region`, CoreDNS and the console.

use std::process::Command;

use anyhow::{Result, ensure};
use framework::{
    Tool, http_get, http_request,
    programs::{MissingProgram, install_once, run_install_command},
};
use serde_json::{Value, json};

use super::{
    traffic::write,
    world::{GLOBAL, HOSTS, ROUTES, World, binary, catena, dig, store, until},
};
use crate::network::address;
use crate::poll;

const COREDNS: &str = "coredns=1.8.4";

fn coredns() -> Result<Tool, MissingProgram> {
    let installed = install_once("coredns", COREDNS.as_bytes(), |dir| {
        let mut micromamba = Command::new("micromamba");
        micromamba
            .args(["create", "--yes", "--channel", "conda-forge", "--prefix"])
            .arg(dir.join("env"))
            .arg(COREDNS);
        run_install_command(micromamba, "micromamba")
    });
    let dir = installed.map_err(|error| MissingProgram::new("CoreDNS", error))?;
    Ok(Tool::new(dir.join("env/bin/coredns")))
}

/// Installs CoreDNS first, because the namespaces have no route to a package server.
pub(super) fn run() -> Result<()> {
    let coredns = coredns()?;
    super::run(async move |world| {
        let settings = format!(
            "example.com:5353 {{\n bind 127.0.0.1\n etcd {{\n endpoint {}\n }}\n}}",
            GLOBAL.replace(',', " ")
        );
        world.spawn_beside_client("coredns", &coredns, &["-conf"], &settings)?;
        world.spawn("console", 2)?;
        gateways_report_mistakes(world).await?;
        mirror_follows_the_writer(world).await?;
        logins_hold_in_all_regions(world).await?;
        drain_moves_clients_and_writes(world).await
    })
}

async fn resolves(flags: &str, hosts: &[usize]) -> Result<()> {
    let expected = Vec::from_iter(hosts.iter().copied().map(address)).join(" ");
    poll(&format!("dig {flags} gives {expected}"), async || {
        (dig(flags).await == expected).then_some(())
    })
    .await
}

async fn has_keys(host: usize, expected: &str) -> Result<()> {
    let is_expected = |text: &str| Vec::from_iter(text.lines()).join(" ") == expected;
    until(&store(host), "etcdctl get --prefix /shop/", is_expected)
        .await
        .map(drop)
}

async fn run_all(host: usize, lines: &[&str]) -> Result<()> {
    for line in lines {
        until(&store(host), line, |_| true).await?;
    }
    Ok(())
}

async fn gateways_report_mistakes(world: &World) -> Result<()> {
    let reported =
        async |problem: &str| until(GLOBAL, "ctl region ls", |text| text.contains(problem)).await;
    let line = format!(
        "run gateway --gateway-region r1 --gateway-listen 127.0.0.1:8088 --endpoints {} --gateway-global-endpoints {GLOBAL}",
        store(2)
    );
    let misnamed = binary().spawn(&Vec::from_iter(line.split(' ')))?;
    reported("a gateway on the store of r2 has --gateway-region r1").await?;
    poll("the gateway refuses writes", async || {
        let response = http_request("127.0.0.1:8088", "POST", "/orders", "{}")
            .await
            .ok()?;
        response.body.contains("NO_WRITER").then_some(())
    })
    .await?;
    drop(misnamed);

    let routes = format!("{ROUTES}\n    - {{path: /book, service: book, single-writer: true}}");
    world.put(1, "gateway", &routes).await?;
    reported("the writer has no instance of book").await?;
    world.put(1, "gateway", ROUTES).await
}

async fn mirror_follows_the_writer(world: &mut World) -> Result<()> {
    let account = ["ctl", "auth", "put", "ann", "--endpoints", &store(1)];
    binary()
        .run_with_input(&account, "a long password\n")?
        .ok()?;
    run_all(1, &["etcdctl put /shop/a 1", "etcdctl put /shop/b 1"]).await?;
    has_keys(3, "/shop/a 1 /shop/b 1").await?;
    until(&store(3), "ctl auth ls", |text| text.contains("ann")).await?;

    // With its prefix in the global store, this value is too large. Later keys still arrive.
    let put = ["etcdctl", "put", "/shop/large", "--endpoints", &store(1)];
    let large = "x".repeat((3 << 19) - 150);
    binary().run_with_input(&put, &large)?.ok()?;
    run_all(1, &["etcdctl put /shop/b 0"]).await?;
    has_keys(3, "/shop/a 1 /shop/b 0").await?;
    until(GLOBAL, "ctl region ls", |text| {
        text.contains("the key /shop/large is not mirrored")
    })
    .await?;
    run_all(1, &["etcdctl del /shop/large"]).await?;

    // r3 misses a deletion, and gets a key of its own.
    world.take("region", 3)?.terminate().await?;
    run_all(1, &["etcdctl del /shop/a", "etcdctl put /shop/b 2"]).await?;
    run_all(3, &["etcdctl put /shop/c 3"]).await?;
    until(&store(3), "ctl region ls", |text| {
        text.contains("is not running here")
    })
    .await?;
    for change in ["ctl auth rm ann", "ctl config rm gateway main.yaml"] {
        let refused = catena(&store(3), change)?.err()?;
        ensure!(refused.contains("the store of the writer, r1"), "{refused}");
    }
    let misnamed = format!(
        "run region --region-name r1 --endpoints {} --region-global-endpoints {GLOBAL}",
        store(3)
    );
    let misnamed = binary().spawn(&Vec::from_iter(misnamed.split(' ')))?;
    misnamed.wait_for_output("this is the store of r3").await?;
    drop(misnamed);
    has_keys(2, "/shop/b 2").await?;
    world.spawn("region", 3)?;
    has_keys(3, "/shop/b 2").await?;

    // A writer that has lost its data gets it back, and deletes nothing elsewhere.
    world.wipe_store(1)?;
    has_keys(1, "/shop/b 2").await?;
    has_keys(2, "/shop/b 2").await
}

/// Uses gateways with authentication on the stores of r2 and r3, and the account `ann`.
async fn logins_hold_in_all_regions(world: &World) -> Result<()> {
    let auth = world.path("auth.yaml");
    binary().run(&["ctl", "auth", "init", &auth])?.ok()?;
    let listen = |host: usize| format!("127.0.0.1:808{host}");
    let _gateways = [2, 3].map(|host| {
        let flags = [
            "--gateway-listen",
            &listen(host),
            "--endpoints",
            &store(host),
        ];
        binary().spawn(&[&["run", "gateway", "--auth", &auth], &flags[..]].concat())
    });
    let post = async |host, path: &str, body: Value| {
        let response = http_request(&listen(host), "POST", path, &body.to_string()).await?;
        let tokens = serde_json::from_str::<Value>(&response.body).unwrap_or_default();
        anyhow::Ok((response.status, tokens["data"].clone()))
    };
    let refresh = |tokens: &Value| json!({"refresh_token": tokens["refresh_token"]});
    let stores_agree = async |kind: &str| {
        let line = format!("etcdctl get --prefix /auth/v1/default/{kind}/");
        let expected = |host| catena(&store(host), &line).and_then(|it| it.ok()).ok();
        poll(&line, async || {
            expected(2).filter(|it| !it.is_empty() && Some(it) == expected(3).as_ref())
        })
        .await
    };
    for host in [2, 3] {
        poll("the gateway is ready", async || {
            http_get(&listen(host), "/readyz")
                .await
                .ok()
                .filter(|it| it.status == 200)
        })
        .await?;
    }

    let login = json!({"username": "ann", "password": "a long password"});
    let (mut status, mut tokens) = post(2, "/auth/login", login).await?;
    for host in [3, 2] {
        ensure!(status == 200, "{status} before the refresh in r{host}");
        stores_agree("sessions").await?;
        (status, tokens) = post(host, "/auth/refresh", refresh(&tokens)).await?;
    }
    stores_agree("sessions").await?;
    ensure!(post(3, "/auth/logout", refresh(&tokens)).await?.0 == 204);
    stores_agree("revoked").await?;
    ensure!(post(2, "/auth/refresh", refresh(&tokens)).await?.0 == 401);
    Ok(())
}

async fn drain_moves_clients_and_writes(world: &World) -> Result<()> {
    const COREDNS: &str = "@127.0.0.1 -p 5353";
    resolves(COREDNS, &HOSTS).await?;
    resolves(&format!("@{} +tcp +subnet=10.3.7.0/24", address(2)), &[3]).await?;
    let refused = catena(&store(2), "ctl region drain r1 --yes")?.err()?;
    ensure!(refused.contains(GLOBAL), "{refused}");

    let writer = world.wait_until_healthy(1).await?;
    let next = if writer == 1 { 2 } else { 1 };
    let preview = until(GLOBAL, &format!("ctl region drain R{writer}"), |_| true).await?;
    let moved = format!(
        "the clients of r{writer} move from r{writer} to r{next}\nr{next} becomes the writer"
    );
    ensure!(
        preview.contains(&moved) && preview.contains("--yes"),
        "{preview}"
    );
    let rows = world.regions(GLOBAL, |_| true).await?;
    ensure!(rows[writer - 1]["health"] == "up", "{rows:?}");
    run_all(next, &["etcdctl put /users/v1/default/last-id "]).await?;

    until(GLOBAL, &format!("ctl region drain r{writer} --yes"), |_| {
        true
    })
    .await?;
    resolves(
        &format!("@{} +subnet=10.{writer}.0.0/24", address(3)),
        &[next],
    )
    .await?;
    resolves(
        COREDNS,
        &Vec::from_iter(HOSTS.into_iter().filter(|it| *it != writer)),
    )
    .await?;
    poll("the console shows the drained region", async || {
        let page = http_get(&format!("{}:8090", address(2)), "/console/")
            .await
            .ok()?
            .body;
        page.split_once(&format!(r#"data-region="r{writer}""#))?
            .1
            .contains("drained")
            .then_some(())
    })
    .await?;
    poll("the next region writes", async || {
        write(&address(writer)).await.filter(|it| *it == next)
    })
    .await?;
    ensure!(!world.traffic.handovers()?.is_empty());

    until(
        GLOBAL,
        &format!("ctl region restore r{writer} --yes"),
        |text| text.contains("stays the writer"),
    )
    .await?;
    resolves(COREDNS, &HOSTS).await?;
    let source = format!(r#""source":"r{next}""#);
    until(
        GLOBAL,
        "etcdctl get /regions/v1/default/shared/head",
        |text| text.contains(&source),
    )
    .await?;
    run_all(next, &["etcdctl put /shop/b 3"]).await?;
    has_keys(writer, "/shop/b 3").await?;

    // A hurried operator drains the writer, and deletes its key. The next one still waits for the lease.
    let drain = format!("ctl region drain r{next} --yes");
    for line in [&*drain, "etcdctl del /regions/v1/default/shared/writer"] {
        until(GLOBAL, line, |_| true).await?;
    }
    poll("another region writes", async || {
        write(&address(writer)).await.filter(|it| *it != next)
    })
    .await?;
    world.traffic.handovers().map(drop)
}
