//! `catena ctl svc`, `config` and `clients`.

use std::fs;

use anyhow::{Result, ensure};
use framework::{free_port, http_get, wait_until};

use super::process::{STEP_TIMEOUT, Service, catena, create_user, get_user};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(ctl_svc_lists_watches_and_overrides_instances),
    case!(ctl_config_publishes_rolls_back_and_removes_documents),
    case!(ctl_config_manages_gray_rules_and_schemas),
    case!(ctl_clients_needs_catena_and_an_administrator).fresh(&["--bcrypt-cost=4"]),
    case!(slow_request_is_logged_with_key_and_client_only)
        .fresh(&["--warning-unary-request-duration=1ns"])
        .catena_only(),
];

async fn ctl_svc_lists_watches_and_overrides_instances(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let endpoints = f.cluster.endpoints();
    let gateway = Service::start("gateway", &endpoints, dir.path(), &[]).await?;
    let user = Service::start("user", &endpoints, dir.path(), &["--user-id=one"]).await?;
    user.wait_ready().await?;
    gateway.wait_ready().await?;
    gateway.wait_for_users().await?;
    create_user(&gateway.address).await?;
    get_user(&gateway.address).await?;

    let endpoints = format!("--endpoints={endpoints}");
    let svc = |args: &[&str]| {
        catena()?
            .run(&[&["ctl", "svc", &endpoints], args].concat())?
            .ok()
    };
    let flat = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let listed = flat(svc(&["ls"])?);
    ensure!(listed == "SERVICE INSTANCES user 1", "{listed}");
    let listed = flat(svc(&["ls", "user"])?);
    let expected = format!(
        "ID ENDPOINTS STATE one grpc://{} up, weight 100",
        user.address
    );
    ensure!(listed == expected, "{listed}");

    // The endpoints may come from the variable; a flag takes precedence.
    let list = |variable: &str, args: &[&str]| {
        let tool = catena()?.env("CATENA_ENDPOINTS", variable);
        tool.run(&[&["ctl", "svc", "ls"], args].concat())
    };
    let listed = flat(list(&f.cluster.endpoints(), &[])?.ok()?);
    ensure!(listed == "SERVICE INSTANCES user 1", "{listed}");
    let unreachable = format!("http://127.0.0.1:{}", free_port());
    let refused = list(&unreachable, &[])?.err()?;
    ensure!(
        refused.contains(&unreachable) && refused.contains("CATENA_ENDPOINTS"),
        "{refused}"
    );
    let listed = flat(list(&unreachable, &[&endpoints])?.ok()?);
    ensure!(listed == "SERVICE INSTANCES user 1", "{listed}");

    let watch = catena()?.spawn(&["ctl", "svc", &endpoints, "watch", "user"])?;
    watch.wait_for_output("+ one").await?;
    let output = svc(&["override", "user", "one", "--enabled=false", "--weight=10"])?;
    ensure!(
        output.trim() == "user/one: callers see up, weight 10, disabled",
        "{output}"
    );
    watch.wait_for_output("up, weight 10, disabled").await?;
    wait_until(
        "the gateway stops calling the instance",
        STEP_TIMEOUT,
        async || {
            let answer = http_get(&gateway.address, "/user/1").await.ok()?;
            (answer.status == 503).then_some(())
        },
    )
    .await?;
    svc(&["override", "user", "one", "--clear"])?;
    wait_until(
        "the gateway calls the instance again",
        STEP_TIMEOUT,
        async || get_user(&gateway.address).await.ok(),
    )
    .await?;
    let (code, printed) = watch.interrupt().await?;
    ensure!(code == 0, "{printed}");

    let refused = catena()?.run(&[
        "ctl",
        "svc",
        &endpoints,
        "override",
        "user",
        "two",
        "--weight=1",
    ])?;
    let refused = refused.err()?;
    ensure!(
        refused.contains("no instance \"two\"") && refused.contains("svc ls user"),
        "{refused}"
    );
    for service in [user, gateway] {
        let (code, printed) = service.running.terminate().await?;
        ensure!(code == 0, "{printed}");
    }
    f.ok(&["del", "--prefix", "/registry"])?;
    Ok(())
}

/// Uses `catena ctl config`, and reads the result through the gateway as well.
async fn ctl_config_publishes_rolls_back_and_removes_documents(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let endpoints = f.cluster.endpoints();
    let nacos_address = format!("127.0.0.1:{}", framework::free_port());
    let flags = ["--gateway-nacos-listen", &nacos_address];
    let gateway = Service::start("gateway", &endpoints, dir.path(), &flags).await?;
    let endpoints = format!("--endpoints={endpoints}");
    let run = |args: &[&str]| catena()?.run(&[&["ctl", "config", &endpoints], args].concat());
    let config = |args: &[&str]| run(args)?.ok();
    let file = |name: &str, text: &str| -> Result<String> {
        let path = dir.path().join(name);
        fs::write(&path, text)?;
        Ok(path.display().to_string())
    };
    let (one, two) = (file("one", "port = 1\n")?, file("two", "port = 2\n")?);
    let broken = file("broken", "port =\n")?;

    let watch = catena()?.spawn(&["ctl", "config", &endpoints, "watch", "shop"])?;
    watch.wait_for_output("= following changes").await?;
    let output = config(&[
        "put",
        "shop",
        "app.toml",
        &one,
        "--expect=0",
        "--author=ada",
    ])?;
    ensure!(output.contains("version 1 is published"), "{output}");
    watch.wait_for_output("~ app.toml  version 1").await?;
    let refused = run(&["put", "shop", "app.toml", &two, "--expect=0"])?.err()?;
    ensure!(refused.contains("version"), "{refused}");
    let refused = run(&["put", "shop", "app.toml", &broken])?.err()?;
    ensure!(refused.contains("app.toml"), "{refused}");
    config(&[
        "put",
        "shop",
        "app.toml",
        &two,
        "--expect=1",
        "--comment=more",
    ])?;
    watch.wait_for_output("~ app.toml  version 2").await?;

    let output = config(&["diff", "shop", "app.toml", "1", "2"])?;
    ensure!(output == "- port = 1\n+ port = 2\n", "{output}");
    config(&["rollback", "shop", "app.toml", "1"])?;
    ensure!(config(&["get", "shop", "app.toml"])? == "port = 1\n");
    ensure!(config(&["get", "shop", "app.toml", "--version=2"])? == "port = 2\n");
    let output = config(&["history", "shop", "app.toml"])?;
    for part in ["VERSION", "rollback to 1", "ada", "more"] {
        ensure!(output.contains(part), "{part}: {output}");
    }
    ensure!(config(&["ls", "shop"])?.contains("app.toml"));

    let answer = http_get(&gateway.admin, "/v1/config/default/shop/app.toml").await?;
    ensure!(answer.status == 200, "{answer:?}");
    ensure!(answer.body.contains("port = 1"), "{answer:?}");
    let nacos = "/nacos/v1/cs/configs?dataId=app.toml&group=shop";
    let answer = http_get(&nacos_address, nacos).await?;
    ensure!(answer.body == "port = 1\n", "{answer:?}");

    let refused = run(&["rm", "shop", "app.toml", "--expect=2"])?.err()?;
    ensure!(refused.contains("at version 3"), "{refused}");
    ensure!(config(&["get", "shop", "app.toml"])? == "port = 1\n");
    let output = config(&["rm", "shop", "app.toml", "--expect=3"])?;
    ensure!(
        output == "default/shop/app.toml: deleted; its history is kept\n",
        "{output}"
    );
    watch.wait_for_output("- app.toml").await?;
    let gone = run(&["rm", "shop", "app.toml"])?.err()?;
    ensure!(gone.contains("does not exist"), "{gone}");
    ensure!(!config(&["ls", "shop"])?.contains("app.toml"));
    ensure!(config(&["history", "shop", "app.toml"])?.contains("rollback to 1"));
    let answer = http_get(&gateway.admin, "/v1/config/default/shop/app.toml").await?;
    ensure!(answer.status == 404, "{answer:?}");
    let output = config(&["put", "shop", "app.toml", &two])?;
    ensure!(output.contains("version 4 is published"), "{output}");
    config(&["rm", "shop", "app.toml"])?;
    let (code, printed) = watch.interrupt().await?;
    ensure!(code == 0, "{printed}");
    let (code, printed) = gateway.running.terminate().await?;
    ensure!(code == 0, "{printed}");
    f.ok(&["del", "--prefix", "/config"])?;
    Ok(())
}

async fn ctl_config_manages_gray_rules_and_schemas(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let endpoints = format!("--endpoints={}", f.cluster.endpoints());
    let run = |args: &[&str]| catena()?.run(&[&["ctl", "config", &endpoints], args].concat());
    let config = |args: &[&str]| run(args)?.ok();
    let flat = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let file = |name: &str, text: &str| -> Result<String> {
        let path = dir.path().join(name);
        fs::write(&path, text)?;
        Ok(path.display().to_string())
    };
    let (one, two) = (file("one", "port = 1\n")?, file("two", "port = 2\n")?);
    let schema = r#"{"properties":{"port":{"type":"integer","maximum":2}}}"#;
    let (schema_file, invalid) = (file("schema", schema)?, file("wrong", "port = 3\n")?);
    config(&["put", "bar", "app.toml", &one])?;

    let missing = run(&["schema", "get", "bar", "app.toml"])?.err()?;
    ensure!(missing.contains("has no schema"), "{missing}");
    config(&["schema", "put", "bar", "app.toml", &schema_file])?;
    ensure!(config(&["schema", "get", "bar", "app.toml"])? == schema);
    let refused = run(&["put", "bar", "app.toml", &invalid])?.err()?;
    ensure!(refused.contains("port must be at most 2"), "{refused}");

    let gray = |args: &[&str]| run(&[&["gray"], args].concat());
    let refused = gray(&["put", "bar", "app.toml", "first", &two])?.err()?;
    ensure!(refused.contains("--percent"), "{refused}");
    let refused = gray(&["put", "bar", "app.toml", "first", &invalid, "--percent=10"])?.err()?;
    ensure!(refused.contains("port must be at most 2"), "{refused}");
    let put = [
        "put",
        "bar",
        "app.toml",
        "first",
        &two,
        "--percent=10",
        "--label=zone=a",
    ];
    gray(&[&put[..], &["--id=b-1,b-2", "--priority=-3"]].concat())?.ok()?;
    let listed = flat(gray(&["ls", "bar", "app.toml"])?.ok()?);
    ensure!(
        listed
            == "RULE PRIORITY BYTES FOR first -3 9 10 % of the instances with zone=a, and b-1, b-2",
        "{listed}"
    );
    ensure!(config(&["get", "bar", "app.toml"])? == "port = 1\n");
    let output = gray(&["promote", "bar", "app.toml", "first"])?.ok()?;
    ensure!(output.contains("version 2 is published"), "{output}");
    ensure!(config(&["get", "bar", "app.toml"])? == "port = 2\n");
    gray(&put)?.ok()?;
    gray(&["abort", "bar", "app.toml", "first"])?.ok()?;
    let gone = gray(&["abort", "bar", "app.toml", "first"])?.err()?;
    ensure!(
        gone.contains("does not exist") && gone.contains("gray ls"),
        "{gone}"
    );

    config(&["schema", "rm", "bar", "app.toml"])?;
    config(&["put", "bar", "app.toml", &invalid])?;
    let listed = flat(config(&["listeners", "bar"])?);
    ensure!(listed == "INSTANCE DOCUMENT VERSION STATE WHY", "{listed}");
    f.ok(&["del", "--prefix", "/config"])?;
    Ok(())
}

async fn ctl_clients_needs_catena_and_an_administrator(f: &Fixture<'_>) -> Result<()> {
    let clients = |login: &str| {
        let endpoints = f.cluster.endpoints().replace("://", &format!("://{login}"));
        catena()?.run(&["ctl", "clients", "--endpoints", &endpoints])
    };
    if !f.cluster.setup.target.is_catena() {
        let refusal = clients("")?.err()?;
        ensure!(refusal.contains("needs Catena's store"), "{refusal}");
        return Ok(());
    }

    for command in [
        "user add root:secret",
        "user grant-role root root",
        "user add shop:secret",
        "auth enable",
        "lease grant 600 --user=shop:secret",
    ] {
        f.ok(&Vec::from_iter(command.split(' ')))?;
    }
    for login in ["", "shop:secret@"] {
        let refusal = clients(login)?.err()?;
        ensure!(refusal.contains("the role `root`"), "{refusal}");
    }

    let listed = clients("root:secret@")?.ok()?;
    let shop = listed.lines().find(|line| line.starts_with("shop "));
    let cells = Vec::from_iter(shop.unwrap_or_default().split_whitespace());
    ensure!(
        matches!(cells[..], [_, "127.0.0.1", .., "0", "1", _]),
        "{listed}"
    );
    f.ok(&["auth", "disable", "--user=root:secret"]).map(drop)
}

async fn slow_request_is_logged_with_key_and_client_only(f: &Fixture<'_>) -> Result<()> {
    f.ok(&["put", "/auth/v1/default/sessions/swordfish", "swordfish"])?;

    let line = wait_until("the log line", STEP_TIMEOUT, async || {
        let log = f.cluster.members[0].log();
        let line = log
            .lines()
            .find(|line| line.contains("/auth/v1/default/sessions/"));
        line.map(str::to_owned)
    })
    .await?;
    ensure!(
        line.contains("KV/Put") && line.contains("127.0.0.1:"),
        "{line}"
    );
    ensure!(!f.cluster.members[0].log().contains("swordfish"));
    Ok(())
}
