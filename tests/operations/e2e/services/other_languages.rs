//! Programs that do not use the registry themselves: `catena register`, and Nacos' naming calls.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use anyhow::{Result, ensure};
use axum::{Router, http::StatusCode, routing::get};
use framework::{RunningTool, Target, Tool, free_port, http_get, http_request, wait_until};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::process::{STEP_TIMEOUT, Service, catena};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(registered_program_gets_requests_only_while_it_is_healthy),
    case!(ctrl_c_reaches_the_command_only_after_its_instance_is_drained),
    case!(register_exits_with_the_code_of_its_command).catena_only(),
    case!(command_that_ignores_sigterm_is_killed).catena_only(),
    case!(command_does_not_outlive_a_killed_register).catena_only(),
    case!(store_may_start_after_register).catena_only(),
    case!(gateway_routes_to_an_instance_of_a_nacos_client),
];

/// An HTTP server in the role of the program. `/up` fails until `is_healthy` is set.
struct Shop {
    port: u16,
    is_healthy: Arc<AtomicBool>,
    _serving: AbortOnDropHandle<std::io::Result<()>>,
}

impl Shop {
    async fn start() -> Result<Self> {
        let is_healthy = Arc::new(AtomicBool::new(false));
        let shared = is_healthy.clone();
        let up = async move || match shared.load(Ordering::Relaxed) {
            true => StatusCode::OK,
            false => StatusCode::SERVICE_UNAVAILABLE,
        };
        let routes = Router::new().route("/up", get(up));
        let routes = routes.route("/shop", get(async || "open"));

        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let serving = tokio::spawn(axum::serve(listener, routes).into_future());
        Ok(Self {
            port,
            is_healthy,
            _serving: AbortOnDropHandle::new(serving),
        })
    }

    fn url_flag(&self) -> String {
        format!("--url=http://127.0.0.1:{}", self.port)
    }
}

/// `catena`, in a namespace that only one case uses.
fn catena_in(f: &Fixture<'_>, namespace: &str) -> Result<Tool> {
    Ok(with_store(catena()?, f, namespace))
}

fn with_store(tool: Tool, f: &Fixture<'_>, namespace: &str) -> Tool {
    tool.env("CATENA_ENDPOINTS", &f.cluster.endpoints())
        .env("CATENA_NAMESPACE", namespace)
}

fn instances(catena: &Tool) -> Result<String> {
    catena.run(&["ctl", "svc", "ls", "shop"])?.ok()
}

async fn wait_until_listed(catena: &Tool, text: &str) -> Result<()> {
    wait_until(&format!("{text:?} is listed"), STEP_TIMEOUT, async || {
        instances(catena).ok()?.contains(text).then_some(())
    })
    .await
}

/// Starts a gateway that passes `/shop` on to the service `shop`.
async fn start_gateway(
    f: &Fixture<'_>,
    catena: &Tool,
    dir: &Path,
    flags: &[&str],
) -> Result<Service> {
    let file = dir.join("routes.yaml");
    fs::write(
        &file,
        "gateway: { routes: [{ path: /shop, service: shop }] }",
    )?;
    let file = file.to_string_lossy();
    let put = ["ctl", "config", "put", "gateway", "routes.yaml", &file];
    catena.run(&put)?.ok()?;
    let endpoints = f.cluster.endpoints();
    Service::start_as(catena, "gateway", &endpoints, dir, flags).await
}

async fn wait_for_status(gateway: &Service, status: u16) -> Result<()> {
    wait_until(
        &format!("/shop returns {status}"),
        STEP_TIMEOUT,
        async || {
            let response = http_get(&gateway.address, "/shop").await.ok()?;
            (response.status == status).then_some(())
        },
    )
    .await
}

/// Registers the shop with a shell script as its command, which must print `started`.
async fn register(catena: &Tool, shop: &Shop, flag: &str, script: &str) -> Result<RunningTool> {
    let url = shop.url_flag();
    let running = catena.spawn(&["register", "shop", &url, flag, "--", "sh", "-c", script])?;
    running.wait_for_output("started").await?;
    running.wait_for_output("the program is healthy").await?;
    Ok(running)
}

async fn registered_program_gets_requests_only_while_it_is_healthy(f: &Fixture<'_>) -> Result<()> {
    let (catena, dir) = (catena_in(f, "healthy")?, tempfile::tempdir()?);
    let gateway = start_gateway(f, &catena, dir.path(), &[]).await?;
    let shop = Shop::start().await?;
    let url = shop.url_flag();
    let running = catena.spawn(&[
        "register",
        "shop",
        &url,
        "--health=/up",
        "--health-interval=100ms",
    ])?;
    running.wait_for_output("GET /up returned 503").await?;
    wait_until_listed(&catena, "starting").await?;
    wait_for_status(&gateway, 503).await?;

    for (is_healthy, state, status) in
        [(true, " up", 200), (false, "down", 503), (true, " up", 200)]
    {
        shop.is_healthy.store(is_healthy, Ordering::Relaxed);
        wait_until_listed(&catena, state).await?;
        wait_for_status(&gateway, status).await?;
    }

    let (code, printed) = running.terminate().await?;
    ensure!(code == 0, "{printed}");
    ensure!(!instances(&catena)?.contains("http://"));
    Ok(())
}

async fn ctrl_c_reaches_the_command_only_after_its_instance_is_drained(
    f: &Fixture<'_>,
) -> Result<()> {
    let (catena, shop) = (catena_in(f, "ctrl-c")?, Shop::start().await?);
    let program = Target::Catena.program()?;
    let program = program.to_string_lossy();
    // A terminal sends SIGINT to all processes of a group, which `setsid` creates here.
    let leader = with_store(Tool::new("setsid".into()), f, "ctrl-c").leading_arg(&program);
    let script = r#"trap 'echo got INT' INT
        trap '"$CATENA" ctl svc ls shop; echo got TERM; exit' TERM
        echo started; sleep 300 & wait"#;
    let leader = leader.env("CATENA", &program);
    let mut running = register(&leader, &shop, "--drain-delay=1s", script).await?;

    let watch = catena.spawn(&["ctl", "svc", "watch", "shop"])?;
    watch.wait_for_output("= 1 instances").await?;
    let group = Pid::from_raw(running.id().try_into()?);
    kill_process_group(group.expect("a process id is not 0"), Signal::INT)?;

    let (code, printed) = running.wait().await?;
    ensure!(code == 0 && printed.contains("got TERM"), "{printed}");
    ensure!(!printed.contains("got INT"), "{printed}");
    let is_drained = |line: &str| line.contains("http://") && line.contains("draining");
    ensure!(printed.lines().any(is_drained), "{printed}");
    ensure!(!instances(&catena)?.contains("http://"));
    Ok(())
}

/// The output ends only when the `sleep` that the command leaves behind has been stopped.
async fn register_exits_with_the_code_of_its_command(f: &Fixture<'_>) -> Result<()> {
    let (catena, shop) = (catena_in(f, "exit")?, Shop::start().await?);
    let script = "sleep 900 & echo started; read code; exit $code";
    let mut running = register(&catena, &shop, "--ttl=10m", script).await?;
    wait_until_listed(&catena, " up").await?;
    running.write_stdin("7\n")?;
    let (code, printed) = running.wait().await?;
    ensure!(code == 7, "{printed}");
    ensure!(!instances(&catena)?.contains("http://"));

    let url = shop.url_flag();
    let error = catena
        .run(&["register", "shop", &url, "--", "no-such-program"])?
        .err()?;
    ensure!(
        error.contains("cannot start \"no-such-program\""),
        "{error}"
    );
    Ok(())
}

async fn command_that_ignores_sigterm_is_killed(f: &Fixture<'_>) -> Result<()> {
    let (catena, shop) = (catena_in(f, "stubborn")?, Shop::start().await?);
    let script = "trap '' TERM; echo started; read line";
    let running = register(&catena, &shop, "--stop-timeout=100ms", script).await?;
    let (code, printed) = running.terminate().await?;
    ensure!(
        code == 137 && printed.contains("--stop-timeout"),
        "{printed}"
    );
    Ok(())
}

async fn command_does_not_outlive_a_killed_register(f: &Fixture<'_>) -> Result<()> {
    let (catena, shop) = (catena_in(f, "killed")?, Shop::start().await?);
    // The process that must be stopped is not the first one of the command.
    let script = "(trap 'echo got TERM; exit' TERM; echo started; sleep 300 & wait); true";
    let running = register(&catena, &shop, "--ttl=2s", script).await?;
    running.signal(Signal::KILL)?;
    running.wait_for_output("got TERM").await?;
    wait_until("the lease expires", STEP_TIMEOUT, async || {
        (!instances(&catena).ok()?.contains("http://")).then_some(())
    })
    .await
}

async fn store_may_start_after_register(_f: &Fixture<'_>) -> Result<()> {
    let (shop, dir) = (Shop::start().await?, tempfile::tempdir()?);
    let [client, peer] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
    let catena = catena()?.env("CATENA_ENDPOINTS", &client);
    let running = register(&catena, &shop, "--id=early", "echo started; read line").await?;
    running
        .wait_for_output("if the store is not running")
        .await?;

    let _store = catena.spawn(&[
        "server".to_owned(),
        format!("--data-dir={}", dir.path().display()),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={peer}"),
    ])?;
    wait_until_listed(&catena, " up").await
}

async fn gateway_routes_to_an_instance_of_a_nacos_client(f: &Fixture<'_>) -> Result<()> {
    let (catena, dir) = (catena_in(f, "nacos")?, tempfile::tempdir()?);
    let nacos = format!("127.0.0.1:{}", framework::free_port());
    let flags = ["--gateway-nacos-listen", &nacos];
    let gateway = start_gateway(f, &catena, dir.path(), &flags).await?;
    let shop = Shop::start().await?;
    let port = shop.port;
    let instance = format!("/nacos/v1/ns/instance?serviceName=Shop&ip=127.0.0.1&port={port}");
    for (method, status) in [("POST", 200), ("DELETE", 503)] {
        let response = http_request(&nacos, method, &instance, "").await?;
        ensure!(response.body == "ok", "{response:?}");
        let listed = instances(&catena)?;
        ensure!(
            listed.contains("nacos-127.0.0.1-") == (status == 200),
            "{listed}"
        );
        wait_for_status(&gateway, status).await?;
    }
    Ok(())
}
