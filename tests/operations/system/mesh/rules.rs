//! Who may call whom, and what happens to invalid updates.

use std::{fs, net::TcpListener};

use anyhow::{Result, ensure};
use catena_app::{App, Settings};
use catena_client::request;
use framework::{Target, free_port, http_get, programs::envoy};

use super::fixture::{
    Connection, Python, app, member, patient_client, publish, register, start_control_plane,
    start_greeter, token, wait_until_up,
};
use crate::{fixture::Chain, poll};

const RULES: &str = r#"
mesh:
  rules:
    "*":
      allow:
        - { from: [web], methods: [GET], paths: ["/items/{id}", "/admin/{*rest}"] }
        - { from: [ops] }
      deny:
        - { from: ["*"], paths: ["/admin/keys/{*rest}"] }
      dry-run:
        deny: [{ from: [ops], methods: [DELETE] }]
"#;

pub(super) async fn envoy_and_catena_app_enforce_the_same_rules(chain: &mut Chain) -> Result<()> {
    start_control_plane(chain, "mesh", &[]).await?;
    let (greeter, greeter_address) = start_greeter(chain, "1").await?;
    let shop = Python::start(chain, "shop", "").await?;
    let mut connections = Vec::new();
    for caller in ["web", "ops", "other"] {
        let member = member(chain, caller).await?;
        for (service, address) in [("shop", &shop.address), ("greeter", &greeter_address)] {
            let mut connection = Connection::open(&member, Some(&member), service, address).await?;
            assert_eq!(connection.status("GET /admin/keys").await?, 200);
            connections.push((caller, service, connection));
        }
    }

    publish(chain, "mesh", RULES).await?;
    for (_, _, connection) in &mut connections {
        connection.wait_for("GET /admin/keys", 403).await?;
    }

    for (caller, line, is_allowed) in [
        ("web", "GET /items/1?next=/admin/keys", true),
        ("web", "GET /admin/users/7", true),
        ("web", "POST /items/1", false),
        ("web", "GET /items/1/price", false),
        ("web", "GET /items/1%2Fprice", false),
        ("ops", "DELETE /items/1", true),
        ("ops", "GET /ADMIN/%6Beys/1", false),
        ("ops", "GET //admin;v=1//keys/", false),
        ("ops", "GET /admin%2fkeys", false),
        ("ops", "GET /x/../admin/keys", false),
        ("web", "GET /items/1 x-http-method-override", false),
        ("web", "GET /items/1 x_http-method_override", false),
        ("ops", "QUERY /items/1", true),
        ("other", "GET /items/1", false),
        ("other", "GET /readyz", true),
    ] {
        for (_, service, connection) in connections.iter_mut().filter(|it| it.0 == caller) {
            let status = connection.status(line).await?;
            // `catena-app` refuses dot segments before it looks at the rules.
            let expected = if is_allowed { &[200][..] } else { &[400, 403] };
            ensure!(
                expected.contains(&status),
                "{caller} to {service}: {line} got {status}"
            );
        }
    }

    let (_, _, to_envoy) = &mut connections[2];
    assert_eq!(to_envoy.status("GET / x_forwarded-client_cert").await?, 200);

    let of_envoy = http_get(&shop.admin, "/stats?filter=rbac.shadow_denied")
        .await?
        .body;
    ensure!(
        of_envoy.contains("shadow_denied") && !of_envoy.contains(": 0"),
        "{of_envoy}"
    );

    let of_app = greeter.metrics().render()?;
    ensure!(of_app.contains(r#"catena_mesh_denied_total{caller="ops",mode="dry-run"}"#));
    assert_eq!(
        chain.ctl("mesh check ops shop delete /items/1").await?,
        ["allowed, but the dry run denies it"]
    );

    let denied = chain
        .catena("ctl mesh check web shop POST /items/1")
        .await?
        .err()?;
    ensure!(denied.contains("deny all other calls"), "{denied}");
    Ok(())
}

pub(super) async fn wrong_identities_are_refused(chain: &mut Chain) -> Result<()> {
    start_control_plane(chain, "mesh", &[]).await?;
    let (_greeter, greeter_address) = start_greeter(chain, "1").await?;
    let port = free_port();
    let shop = Python::start(chain, "shop", &format!("bank={port}")).await?;

    // A caller without a certificate, and one of another authority.
    let mut other_mesh = Chain::new(Target::Catena).await?;
    start_control_plane(&mut other_mesh, "mesh", &[]).await?;
    let (own, stranger) = (
        member(chain, "web").await?,
        member(&other_mesh, "web").await?,
    );
    for (service, address) in [("shop", &shop.address), ("greeter", &greeter_address)] {
        for (identity, is_admitted) in [(Some(&own), true), (None, false), (Some(&stranger), false)]
        {
            let call = async {
                Connection::open(&own, identity, service, address)
                    .await?
                    .status("GET /")
                    .await
            };
            assert_eq!(
                call.await.is_ok_and(|it| it == 200),
                is_admitted,
                "{service}"
            );
        }
    }

    // The greeter poses as the service `bank`.
    let url = format!("--url=https://{greeter_address}");
    let posing = register(chain, "bank", &[])
        .await?
        .env("CATENA_MESH_TOKEN", "");
    let _posing = posing.spawn(&[url])?;
    wait_until_up(chain, "bank", &greeter_address).await?;
    let bank = patient_client(&app(chain, "web", "1").await?, "bank")?;
    poll("catena-app refuses the instance", async || {
        let error = bank
            .get::<String>("/")
            .await
            .expect_err("greeter is not the bank");
        error.causes()?.contains("not valid for bank").then_some(())
    })
    .await?;
    poll("Envoy refuses the instance", async || {
        let response = http_get(&format!("127.0.0.1:{port}"), "/").await.ok()?;
        assert_eq!(response.status, 503);
        let stats = http_get(&shop.admin, "/stats?filter=bank.http.ssl.fail_verify_san").await;
        (!stats.ok()?.body.trim().ends_with(": 0")).then_some(())
    })
    .await?;

    // The token of another service, a forged one, and a revoked one.
    let args = ["--url=http://127.0.0.1:1", "--sidecar=none"];
    let web_token = token(chain, "web").await?;
    let bank = register(chain, "bank", &args).await?;
    let error = bank
        .clone()
        .env("CATENA_MESH_TOKEN", &web_token)
        .run(&["--ttl=1s"])?
        .err()?;
    ensure!(error.contains("a token of web, and not of bank"), "{error}");
    let forged = chain.path("forged.token");
    fs::write(
        &forged,
        fs::read_to_string(web_token)?.replace(":web:", ":bank:"),
    )?;
    let forger = bank
        .clone()
        .env("CATENA_MESH_TOKEN", &forged)
        .spawn(&["--ttl=1s"])?;
    forger.wait_for_output("the token is revoked").await?;
    chain.ctl("mesh revoke bank").await?;
    let revoked = bank.spawn(&["--ttl=1s"])?;
    revoked.wait_for_output("the token is revoked").await?;

    // Callers could pass by Envoy.
    let open = TcpListener::bind("0.0.0.0:0")?;
    let flags = [
        format!("--url=http://127.0.0.1:{}", open.local_addr()?.port()),
        format!("--sidecar=127.0.0.1:{}", free_port()),
        format!("--envoy={}", envoy()?.display()),
    ];
    let error = register(chain, "cart", &[]).await?.run(&flags)?.err()?;
    ensure!(error.contains("listens on all addresses"), "{error}");

    // The store alone does not give away the authority.
    let kv = App::new(Settings::new("reader").endpoints([chain.store.endpoints()]))?.kv();
    for found in kv.range(request::get_prefix("/mesh/")).await?.kvs {
        ensure!(!String::from_utf8_lossy(&found.value()).contains("PRIVATE KEY"));
    }
    let other_keys = format!("--config-keys={}", other_mesh.path("keys"));
    chain.add_with("thief", &["mesh"], &[&other_keys])?;
    let refusal = chain
        .process("thief")?
        .wait_for_output("--config-keys must have the key");
    refusal.await.map(drop)
}

pub(super) async fn invalid_updates_are_shown_and_change_nothing(chain: &mut Chain) -> Result<()> {
    // A port is taken after `catena register` has checked it, so Envoy rejects its listener.
    let port = free_port();
    let mut blocked = Python::spawn(chain, "cart", &format!("shop={port}")).await?;
    blocked
        .process
        .wait_for_output("no control plane is up")
        .await?;
    let _taken = TcpListener::bind(("127.0.0.1", port))?;
    start_control_plane(chain, "mesh", &[]).await?;
    chain.add("console", &["console"])?;
    // Without regions, this key belongs to other programs.
    publish(chain, "_shared", "region: eu-west").await?;
    publish(
        chain,
        "mesh",
        "mesh: {rules: {'*': {deny: [{from: [web]}]}}}",
    )
    .await?;
    let shop = Python::start(chain, "shop", "").await?;

    let (path, typo) = (chain.path("typo.yaml"), "mesh: {rulez: {}}");
    fs::write(&path, typo)?;
    let refusal = chain
        .catena(&format!("ctl config put mesh mesh.yaml {path}"))
        .await?
        .err()?;
    ensure!(refusal.contains("did you mean rules"), "{refusal}");
    let kv = App::new(Settings::new("writer").endpoints([chain.store.endpoints()]))?.kv();
    kv.put(request::put("/config/v1/default/mesh/mesh.yaml", typo))
        .await?;
    let problems = [
        "mesh.yaml is rejected",
        "a proxy of cart has rejected its listeners",
    ];
    let has_problems = |text: &str| problems.iter().all(|it| text.contains(it));
    chain
        .ctl_until("mesh ls", |lines| has_problems(&lines.concat()))
        .await?;
    poll("the console shows the problems", async || {
        let page = http_get(chain.address("console", "console"), "/console/services").await;
        has_problems(&page.ok()?.body).then_some(())
    })
    .await?;

    // The last good rules hold, also for a service that starts now.
    let (_greeter, greeter_address) = start_greeter(chain, "1").await?;
    let web = member(chain, "web").await?;
    for (service, address) in [("shop", &shop.address), ("greeter", &greeter_address)] {
        let mut connection = Connection::open(&web, Some(&web), service, address).await?;
        assert_eq!(connection.status("GET /").await?, 403, "{service}");
    }
    let instances = chain.catena("ctl svc ls cart").await?.stdout;
    ensure!(!instances.contains(&blocked.address), "{instances}");
    blocked.process.signal(rustix::process::Signal::TERM)?;
    assert_eq!(blocked.process.wait().await?.0, 0);
    Ok(())
}
