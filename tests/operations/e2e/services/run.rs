//! `catena run`: services in processes of their own or in one, on Catena and on the real etcd.

use std::fs;

use anyhow::{Context, Result, ensure};
use framework::{Tool, free_port, http_get, wait_until};

use super::process::{
    REGISTRATION_PREFIX, STEP_TIMEOUT, Service, catena, create_user, get_user, wait_ready,
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(gateway_discovers_user_services),
    case!(services_wait_for_an_unreachable_store).fresh(&[]),
    case!(one_file_configures_all_services_in_one_process).catena_only(),
    case!(startup_errors_name_the_cause_and_the_remedy).catena_only(),
];

async fn gateway_discovers_user_services(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let endpoints = f.cluster.endpoints();
    let gateway = Service::start("gateway", &endpoints, dir.path(), &[]).await?;
    let first = Service::start("user", &endpoints, dir.path(), &["--user-id=first"]).await?;
    first.wait_ready().await?;
    gateway.wait_ready().await?;
    gateway.wait_for_users().await?;
    create_user(&gateway.address).await?;
    get_user(&gateway.address).await?;

    let written = f.ok(&["get", "--prefix", REGISTRATION_PREFIX])?;
    let endpoint = format!(r#""endpoints":["grpc://{}"]"#, first.address);
    ensure!(
        written.starts_with(&format!("{REGISTRATION_PREFIX}first\n"))
            && written.contains(&endpoint),
        "{written}"
    );
    let metrics = http_get(&first.address, "/metrics").await?.body;
    let state = r#"catena_registration_state{service="user",id="first",state="registered"} 1"#;
    ensure!(metrics.contains(state), "{metrics}");
    let metrics = http_get(&gateway.admin, "/metrics").await?.body;
    let known = r#"catena_discovery_instances{service="user"} 1"#;
    ensure!(metrics.contains(known), "{metrics}");

    let second = Service::start("user", &endpoints, dir.path(), &["--user-id=second"]).await?;
    second.wait_ready().await?;
    wait_for_instances(&gateway, 2).await?;
    stop_under_load(first, &gateway).await?;
    let written = f.ok(&["get", "--prefix", "--keys-only", REGISTRATION_PREFIX])?;
    ensure!(
        written.trim() == format!("{REGISTRATION_PREFIX}second"),
        "{written}"
    );

    let (code, printed) = second.running.terminate().await?;
    ensure!(code == 0, "{printed}");
    ensure!(f.ok(&["get", "--prefix", REGISTRATION_PREFIX])?.is_empty());
    wait_for_instances(&gateway, 0).await?;
    let answer = http_get(&gateway.address, "/user/1").await?;
    ensure!(answer.status == 503, "{answer:?}");
    let (code, printed) = gateway.running.interrupt().await?;
    ensure!(code == 0, "{printed}");
    Ok(())
}

/// Waits until the gateway has discovered `count` instances of the user service.
async fn wait_for_instances(gateway: &Service, count: usize) -> Result<()> {
    let line = format!(r#"catena_discovery_instances{{service="user"}} {count}"#);
    wait_until(
        &format!("{count} instances are known"),
        STEP_TIMEOUT,
        async || {
            let metrics = http_get(&gateway.admin, "/metrics").await.ok()?.body;
            metrics.contains(&line).then_some(())
        },
    )
    .await
}

/// Stops a service while the gateway is called. No request may fail.
async fn stop_under_load(service: Service, gateway: &Service) -> Result<()> {
    let mut leaving = std::pin::pin!(service.running.terminate());
    let mut requests = 0;
    let (code, printed) = loop {
        tokio::select! {
            ended = &mut leaving => break ended?,
            answered = get_user(&gateway.address) => {
                answered.with_context(|| format!("after {requests} answers"))?;
            }
        }
        requests += 1;
    };
    ensure!(code == 0, "{printed}");
    ensure!(requests > 0, "no request was sent meanwhile");
    Ok(())
}

async fn services_wait_for_an_unreachable_store(f: &mut Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    f.cluster.members[0].kill()?;
    let endpoints = f.cluster.endpoints();
    let gateway = Service::start("gateway", &endpoints, dir.path(), &[]).await?;
    let user = Service::start("user", &endpoints, dir.path(), &[]).await?;
    for service in [&gateway, &user] {
        let line = format!("waiting for the store at {endpoints}: it does not answer");
        let printed = service.running.wait_for_output(&line).await?;
        ensure!(printed.matches(&line).count() == 1, "{printed}");
    }
    let answer = http_get(&user.address, "/readyz").await?;
    ensure!(
        answer.status == 503
            && answer
                .body
                .contains(r#""registration":"not registered yet"#),
        "{answer:?}"
    );
    let answer = http_get(&gateway.address, "/ping").await?;
    ensure!(
        answer.status == 503 && answer.body.contains("NOT_CONFIGURED"),
        "{answer:?}"
    );

    f.cluster.start_all().await?;
    for service in [&gateway, &user] {
        let line = format!("the store at {endpoints} answers");
        service.running.wait_for_output(&line).await?;
        service.wait_ready().await?;
    }
    gateway.wait_for_users().await?;
    create_user(&gateway.address).await?;
    get_user(&gateway.address).await?;

    // The store is gone for good. The services must stop all the same.
    f.cluster.members[0].kill()?;
    for service in [user, gateway] {
        let (code, printed) = service.running.terminate().await?;
        ensure!(code == 0, "{printed}");
    }
    Ok(())
}

async fn one_file_configures_all_services_in_one_process(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [client, peer, rest, grpc] = [(); 4].map(|()| free_port());
    let path = dir.path().join("all.toml");
    let directory = dir.path().display();
    fs::write(
        &path,
        format!(
            r#"
services = ["user", "gateway"]
registry = "embedded"
log-level = "warn"

[user]
numbering = "counted"
listen = "127.0.0.1:{grpc}"
database = "sqlite:{directory}/users.db"

[gateway]
listen = "127.0.0.1:{rest}"

[member]
name = "one"
data-dir = "{directory}/one.etcd"
listen-client-urls = "http://127.0.0.1:{client}"
advertise-client-urls = "http://127.0.0.1:{client}"
listen-peer-urls = "http://127.0.0.1:{peer}"
initial-advertise-peer-urls = "http://127.0.0.1:{peer}"
heartbeat-interval = 10
election-timeout = 100
"#
        ),
    )?;
    let path = path.to_str().context("the path is UTF-8")?;
    let gateway = format!("127.0.0.1:{rest}");
    let endpoint = format!("--endpoints=http://127.0.0.1:{client}");
    let etcdctl = Tool::new(f.release.programs()?.etcdctl);
    for round in 0..2 {
        let running = catena()?.spawn(&["run", path])?;
        running
            .wait_for_output(&format!("http://{gateway}"))
            .await?;
        wait_ready(&gateway).await?;
        if round == 0 {
            create_user(&gateway).await?;
        }
        get_user(&gateway).await?;
        let written = etcdctl
            .run(&[&endpoint, "get", "--prefix", REGISTRATION_PREFIX])?
            .ok()?;
        ensure!(
            written.contains(&format!("grpc://127.0.0.1:{grpc}")),
            "{written}"
        );
        let (code, printed) = running.terminate().await?;
        ensure!(code == 0, "{printed}");
    }

    let explained = catena()?
        .run(&["config", "explain", path, "--namespace=other"])?
        .ok()?;
    let row = |name: &str| {
        let line = explained
            .lines()
            .find(|line| line.starts_with(&format!("{name} ")));
        line.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    ensure!(
        row("namespace").as_deref() == Some("namespace other --namespace"),
        "{explained}"
    );
    let expected = format!("member.name one {path}: member.name");
    ensure!(row("member.name") == Some(expected), "{explained}");
    ensure!(
        row("user.ttl").as_deref() == Some("user.ttl 10s default"),
        "{explained}"
    );
    Ok(())
}

async fn startup_errors_name_the_cause_and_the_remedy(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let taken = std::net::TcpListener::bind("127.0.0.1:0")?;
    let port = taken.local_addr()?.port();

    let endpoints = format!("--endpoints={}", f.cluster.endpoints());
    let listen = format!("--user-listen=127.0.0.1:{port}");
    let database = format!(
        "--user-database=sqlite:{}",
        dir.path().join("users.db").display()
    );
    let missing = format!(
        "--user-database=sqlite:{}",
        dir.path().join("no/users.db").display()
    );

    let refused: [(&[&str], &[&str]); 7] = [
        (&["run"], &["nothing to run", "catena run user"]),
        (
            &["run", "shop"],
            &["unknown service", "expected gateway, user, chat"],
        ),
        (
            &["run", "user", &listen, &database, &endpoints],
            &["cannot listen on 127.0.0.1:", "ss -ltnp", "--user-listen"],
        ),
        (
            &["run", "gateway", "--gateway-listen=0.0.0.0:0", &endpoints],
            &["other machines can reach 0.0.0.0:0", "--insecure"],
        ),
        (
            &[
                "run",
                "user",
                "--user-listen=127.0.0.1:0",
                &missing,
                &endpoints,
            ],
            &["database", "--user-database"],
        ),
        (
            &[
                "run",
                "user",
                "--user-database=oracle:x",
                "--user-listen=127.0.0.1:0",
                &endpoints,
            ],
            &["must begin with sqlite:"],
        ),
        (
            &["run", "user", "--data-dir=x"],
            &[
                "--data-dir configures an embedded store member",
                "--registry embedded",
            ],
        ),
    ];

    for (args, parts) in refused {
        let output = catena()?.run(args)?.err()?;
        for part in parts {
            ensure!(output.contains(part), "{args:?}: {output}");
        }
    }
    Ok(())
}
