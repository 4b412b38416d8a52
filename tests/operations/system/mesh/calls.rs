//! Calls between the kinds of members, under the table `upstreams`.

use std::{cell::RefCell, fs, time::Duration};

use anyhow::{Result, ensure};
use catena_api::user::{ListUsersRequest, users_client::UsersClient};
use framework::{free_port, http_get, http_request, programs::python_packages};
use tokio::time::sleep;

use super::fixture::{
    Python, app, member, patient_client, publish, python_program, register, start_control_plane,
    start_greeter, token, wait_until_up,
};
use crate::{fixture::Chain, poll};

const LIFETIME: Duration = Duration::from_secs(24);

const GRPCIO: &str = "grpcio==1.86.1 typing-extensions==4.16.0";

async fn split(chain: &Chain, weights: [u32; 3]) -> Result<()> {
    let entries = (1..).zip(weights);
    let entries =
        entries.map(|(version, weight)| format!("{{version: '{version}', weight: {weight}}}"));
    // No retry may hide a failure. Another `concurrency` makes Envoy replace the cluster.
    let concurrency = 100 + weights[2];
    let settings = format!(
        "retries: 0, concurrency: {concurrency}, split: [{}]",
        Vec::from_iter(entries).join(", ")
    );
    let text = format!("upstreams: {{shop: {{retries: 0}}, greeter: {{{settings}}}}}");
    publish(chain, "_shared", &text).await
}

pub(super) async fn no_call_fails_while_weights_certificates_and_control_planes_change(
    chain: &mut Chain,
) -> Result<()> {
    let lifetime = format!("--mesh-certificate-lifetime={LIFETIME:?}");
    start_control_plane(chain, "first", &[&lifetime]).await?;
    split(chain, [1, 0, 0]).await?;
    let (first, _) = start_greeter(chain, "1").await?;
    let _second = start_greeter(chain, "2").await?;
    let _python = Python::start(chain, "shop", "greeter").await?;
    let web = app(chain, "web", "1").await?;
    let (shop, greeter) = (
        patient_client(&web, "shop")?,
        patient_client(&web, "greeter")?,
    );
    let first_certificates_expire = sleep(LIFETIME + Duration::from_secs(1));

    let answers = RefCell::new(Vec::new());
    let load = async {
        loop {
            let (to_rust, to_python) = tokio::try_join!(
                shop.get::<String>("/call/hello"),
                greeter.get::<String>("/shop"),
            )?;
            ensure!(to_python == "shop for spiffe://catena.local/ns/default/svc/greeter");
            answers.borrow_mut().push(to_rust);
            sleep(Duration::from_millis(10)).await;
        }
    };
    let wait_for_versions = async |versions: &[u32]| {
        answers.borrow_mut().clear();
        let expected = Vec::from_iter(versions.iter().map(|it| format!("greeter {it} for shop")));
        poll(
            &format!("Envoy calls the versions {versions:?}"),
            async || {
                let answers = answers.borrow();
                let last = answers.last_chunk::<40>()?;
                let is_so = last.iter().all(|it| expected.contains(it))
                    && expected.iter().all(|it| last.contains(it));
                is_so.then_some(())
            },
        )
        .await
    };
    let changes = async {
        wait_for_versions(&[1]).await?;
        split(chain, [1, 1, 0]).await?;
        wait_for_versions(&[1, 2]).await?;
        start_control_plane(chain, "second", &[&lifetime]).await?;
        chain.kill("first")?;
        split(chain, [0, 1, 0]).await?;
        wait_for_versions(&[2]).await?;
        first.shut_down().await;
        first_certificates_expire.await;
        // All connections to and from this instance are new, so they need the renewed certificates.
        let third = start_greeter(chain, "3").await?;
        split(chain, [0, 0, 1]).await?;
        wait_for_versions(&[3]).await.map(|()| third)
    };
    tokio::select! { failure = load => failure, done = changes => done.map(drop) }
}

pub(super) async fn certificates_are_renewed_while_the_store_is_down(
    chain: &mut Chain,
) -> Result<()> {
    start_control_plane(chain, "mesh", &["--mesh-certificate-lifetime=10s"]).await?;
    let member = member(chain, "web").await?;
    chain.store.members[0].kill()?;
    let read = || fs::read(member.credentials.path(catena_mesh::IDENTITY_FILE)).ok();
    let first = read();
    poll("there is a new certificate", async || {
        read().filter(|it| Some(it) != first.as_ref())
    })
    .await
    .map(drop)
}

pub(super) async fn envoy_and_catena_app_apply_the_same_retries_and_timeouts(
    chain: &mut Chain,
) -> Result<()> {
    start_control_plane(chain, "mesh", &[]).await?;
    let settings = "retries: 1, breaker: off, methods: {DELETE: {timeout: 200ms}}";
    publish(
        chain,
        "_shared",
        &format!("upstreams: {{shop: {{{settings}}}}}"),
    )
    .await?;
    let _shop = Python::start(chain, "shop", "").await?;
    let port = free_port();
    let caller = Python::start(chain, "web", &format!("shop={port}")).await?;
    let (envoy, web) = (format!("127.0.0.1:{port}"), app(chain, "web", "1").await?);
    let client = patient_client(&web, "shop")?;
    let through_app = async |method: &str, path: &str| {
        let request = hyper::Request::builder().method(method).uri(path);
        let response = client
            .forward(request.body(axum::body::Body::empty())?)
            .await;
        anyhow::Ok(response.map_or_else(|error| error.code(), |it| it.status().as_u16()))
    };
    // The first calls of a process wait for its certificate and its documents only for a short time.
    poll("the timeout applies", async || {
        let call = tokio::time::timeout(Duration::from_secs(5), through_app("DELETE", "/slow"));
        (call.await.ok()?.ok()? == 504).then_some(())
    })
    .await?;
    for (method, path, status) in [
        ("GET", "/fail/KEY-a/1", 200),
        ("GET", "/fail/KEY-b/2", 503),
        ("POST", "/fail/KEY-c/1", 503),
        ("DELETE", "/slow", 504),
    ] {
        // A success in between keeps the instance from being ejected.
        http_get(&envoy, "/").await?;
        let of_envoy = http_request(&envoy, method, &path.replace("KEY", "envoy"), "").await?;
        through_app("GET", "/").await?;
        let of_app = through_app(method, path).await?;
        assert_eq!([of_envoy.status, of_app], [status; 2], "{method} {path}");
    }

    publish(
        chain,
        "_shared",
        "upstreams: {shop: {retries: 0, breaker: {min-calls: 1}}}",
    )
    .await?;
    poll("Envoy's breaker refuses a call", async || {
        let response = http_get(&envoy, "/fail/always/1000000").await.ok()?;
        (response.status == 503 && response.body != "not now").then_some(())
    })
    .await?;
    let stats = http_get(&caller.admin, "/stats?filter=admission_control.rq_rejected").await?;
    ensure!(!stats.body.trim().ends_with(": 0"), "{}", stats.body);
    // Each method has its own breaker.
    for _ in 0..20 {
        for _ in 0..4 {
            http_get(&envoy, "/fail/always/1000000").await?;
        }
        assert_eq!(http_request(&envoy, "POST", "/", "").await?.status, 200);
    }

    let settings = "upstreams: {shop: {concurrency: 1, breaker: off}}";
    publish(chain, "_shared", settings).await?;
    poll("Envoy has the limit", async || {
        let clusters = http_get(&caller.admin, "/clusters").await.ok()?.body;
        clusters
            .contains("shop|http::default_priority::max_requests::1\n")
            .then_some(())
    })
    .await?;
    // One of the two calls takes the only place, and never ends.
    let refused = tokio::select! {
        response = http_get(&envoy, "/slow") => response?,
        response = http_get(&envoy, "/slow") => response?,
    };
    ensure!(
        refused.status == 503 && refused.body.contains("overflow"),
        "{refused:?}"
    );
    Ok(())
}

pub(super) async fn grpc_clients_call_with_and_without_envoy(chain: &mut Chain) -> Result<()> {
    let packages = python_packages(GRPCIO)?.display().to_string();
    start_control_plane(chain, "mesh", &[]).await?;
    let settings = "read-only: [List], timeout: 60s, hash-key: {header: x-user}";
    publish(
        chain,
        "_shared",
        &format!("upstreams: {{user: {{{settings}}}}}"),
    )
    .await?;
    let mesh_token = format!("--mesh-token={}", token(chain, "user").await?);
    chain.add_with(
        "user",
        &["user"],
        &[&mesh_token, "--user-database=store:", "--language=en"],
    )?;
    wait_until_up(chain, "user", chain.address("user", "user")).await?;

    let args = [
        "--url=grpc://127.0.0.1:1",
        "--sidecar=none",
        "--",
        "python3",
    ];
    let client = register(chain, "report", &args)
        .await?
        .env("PYTHONPATH", &packages);
    let program = python_program("mesh_grpc_client.py");
    let client = client.spawn(&[&program, "user", "/catena.user.v1.Users/List"])?;
    client.wait_for_output("result: OK").await?;
    // grpc-java cannot read certificates from a file that also has a key.
    let print =
        r#"cat "$(sed -n 's/.*"certificate_file": "\(.*\)".*/\1/p' "$GRPC_XDS_BOOTSTRAP")""#;
    let shell = [
        "--url=grpc://127.0.0.1:2",
        "--sidecar=none",
        "--",
        "sh",
        "-c",
        print,
    ];
    let (_, file) = register(chain, "java", &[])
        .await?
        .spawn(&shell)?
        .wait()
        .await?;
    ensure!(
        file.contains("BEGIN CERTIFICATE") && !file.contains("PRIVATE KEY"),
        "{file}"
    );
    publish(
        chain,
        "_shared",
        "upstreams: {user: {idempotent: [catena.user.v1.Users/List]}}",
    )
    .await?;

    let port = free_port();
    let envoy = Python::start(chain, "shop", &format!("user={port}")).await?;
    let channel = tonic::transport::Endpoint::new(format!("http://127.0.0.1:{port}"))?;
    let mut users = UsersClient::new(channel.connect().await?);
    users.list(ListUsersRequest::default()).await?;

    publish(
        chain,
        "mesh",
        "mesh: {rules: {user: {allow: [{from: [shop]}]}}}",
    )
    .await?;
    client
        .wait_for_output("result: PERMISSION_DENIED the rules of the mesh")
        .await?;
    users.list(ListUsersRequest::default()).await?;
    let is_current = |lines: &[String]| lines.iter().any(|it| it.ends_with(" user current"));
    chain.ctl_until("mesh ls report", is_current).await?;
    // Only the cluster changes, and not its endpoints.
    publish(chain, "_shared", "upstreams: {user: {concurrency: 7}}").await?;
    poll("Envoy uses the changed cluster", async || {
        let clusters = http_get(&envoy.admin, "/clusters").await.ok()?.body;
        clusters
            .contains("user|grpc::default_priority::max_requests::7")
            .then_some(())
    })
    .await
}
