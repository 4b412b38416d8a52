//! The local ports of `catena register --calls`.

use std::{collections::BTreeSet, sync::Arc};

use anyhow::{Context, Result};
use axum::{Router, extract::Request, http::HeaderMap, routing::get};
use catena_api::etcd::etcdserverpb::WatchCreateRequest;
use framework::{
    Client, Cluster, Security, Setup, Target, WatchStream, http_get, http_request_with, wait_until,
};
use futures_util::{SinkExt, StreamExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::{accept_async, client_async, tungstenite::Message};
use tokio_util::task::AbortOnDropHandle;

use super::Site;
use crate::STEP_TIMEOUT;

/// A server that answers `/name` with its name, and other requests with what it has received.
struct Server {
    url: String,
    _serving: AbortOnDropHandle<std::io::Result<()>>,
}

impl Server {
    async fn start(name: &'static str) -> Result<Self> {
        let routes = Router::new().route("/name", get(async move || name));
        let routes = routes.fallback(async |headers: HeaderMap, request: Request| {
            let target = request.uri().to_string();
            let body = axum::body::to_bytes(request.into_body(), usize::MAX).await;
            format!("{target} {} bytes {headers:?}", body.unwrap().len())
        });

        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let serving = tokio::spawn(axum::serve(listener, routes).into_future());
        Ok(Self {
            url,
            _serving: AbortOnDropHandle::new(serving),
        })
    }
}

/// Waits until 30 calls in a row are answered by exactly these servers.
async fn wait_for_answers(address: &str, expected: &[&str]) -> Result<()> {
    let what = format!("the answers are {expected:?}");
    wait_until(&what, STEP_TIMEOUT, async || {
        let mut names = BTreeSet::new();
        for _ in 0..30 {
            let response = http_get(address, "/name").await.unwrap();
            assert_ne!(response.body, "staging");
            names.insert(response.body);
        }
        names.iter().eq(expected).then_some(())
    })
    .await
}

/// E1
#[tokio::test]
async fn calls_obey_namespaces_canaries_and_draining() -> Result<()> {
    let site = Site::start().await?;
    let mut running = Vec::new();
    for (name, flags) in [
        ("old", "--id=old"),
        ("new", "--service-version=2"),
        ("staging", "--namespace=staging"),
    ] {
        let server = Server::start(name).await?;
        let flags = format!("stock --url={} {flags}", server.url);
        running.push((site.register(&flags).await?, server));
    }
    let worker = site.worker("mailer --calls=stock").await?;
    let address = &worker.variables["STOCK_ADDR"];
    assert_eq!(worker.variables["STOCK_URL"], format!("http://{address}"));
    assert_eq!(worker.variables["CATENA_NAMESPACE"], "default");
    wait_for_answers(address, &["new", "old"]).await?;

    let split = "upstreams: {stock: {split: [{weight: 100}, {version: '2', weight: 0}]}}";
    site.run("ctl config put _shared stock.yaml -", split)?;
    wait_for_answers(address, &["old"]).await?;

    site.run("ctl svc override stock old --status=draining", "")?;
    wait_for_answers(address, &["new"]).await
}

#[tokio::test]
async fn request_of_a_program_arrives_as_it_was_sent() -> Result<()> {
    let site = Site::start().await?;
    let server = Server::start("stock").await?;
    let _stock = site
        .register(&format!("stock --url={}", server.url))
        .await?;
    let worker = site.worker("mailer --calls=stock").await?;
    let address = &worker.variables["STOCK_ADDR"];
    wait_for_answers(address, &["stock"]).await?;

    // A gateway would remove the user's id, and refuse a body of this size.
    let headers = [("x-user-id", "ada"), ("authorization", "Bearer t")];
    let body = "x".repeat(20 << 20);
    let response = http_request_with(address, "POST", "/a%2Fb//c?d=%20", &headers, &body).await?;
    for expected in ["/a%2Fb//c?d=%20 20971520 bytes", "\"ada\"", "\"Bearer t\""] {
        assert!(response.body.contains(expected), "{response:?}");
    }

    for of_web_page in [("host", "evil.example"), ("origin", "https://evil.example")] {
        let headers = [of_web_page, ("content-type", "text/plain")];
        let response = http_request_with(address, "POST", "/", &headers, "text").await?;
        assert!((400..500).contains(&response.status), "{response:?}");
    }
    Ok(())
}

/// The callee is a second store, which requires a client certificate.
#[tokio::test]
async fn grpc_stream_in_both_directions_passes_to_a_server_with_tls() -> Result<()> {
    let site = Site::start().await?;
    let security = Arc::new(Security::new(&[])?);
    let mut setup = Setup::new(Target::Catena, 1);
    setup.security = Some(security.clone());
    let callee = Cluster::start(setup).await?;

    let tls = security.client_flags()?.join(" ");
    let tls = tls
        .replace("--cacert", "--ca")
        .replace("--c", "--services-c");
    let tls = tls.replace("--key", "--services-key");
    let address = callee.members[0].address();
    let _keys = site
        .register(&format!("keys --url=grpcs://{address} {tls}"))
        .await?;
    let worker = site.worker(&format!("mailer --calls=keys {tls}")).await?;

    let client = Client::new(&worker.variables["KEYS_URL"])?;
    wait_until("calls pass", STEP_TIMEOUT, async || {
        client.get("a").await.ok()
    })
    .await?;
    let mut stream = WatchStream::open(&client);
    for (key, event) in [("a", "PUT a=1@2"), ("b", "PUT b=1@3")] {
        let request = WatchCreateRequest {
            key: key.into(),
            ..WatchCreateRequest::default()
        };
        stream.create(request).await?;
        client.put(key, "1").await?;
        assert_eq!(stream.events(1).await?, [event]);
    }
    Ok(())
}

#[tokio::test]
async fn websocket_passes() -> Result<()> {
    let site = Site::start().await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let flags = format!("echo --url=http://{}", listener.local_addr()?);
    let _serving = AbortOnDropHandle::new(tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async {
                let (sink, messages) = accept_async(stream).await?.split();
                messages.forward(sink).await
            });
        }
    }));
    let _echo = site.register(&flags).await?;
    let worker = site.worker("mailer --calls=echo").await?;

    let address = &worker.variables["ECHO_ADDR"];
    let (mut socket, _) = wait_until("the handshake passes", STEP_TIMEOUT, async || {
        let stream = TcpStream::connect(address).await.ok()?;
        client_async(format!("ws://{address}/"), stream).await.ok()
    })
    .await?;
    socket.send(Message::text("hello")).await?;
    assert_eq!(
        socket.next().await.context("closed")??,
        Message::text("hello")
    );
    Ok(())
}

#[tokio::test]
async fn worker_has_a_status_and_traces() -> Result<()> {
    let site = Site::start().await?;
    let directory = tempfile::tempdir()?;
    let _collector = site.catena.spawn(&[
        "run",
        "collector",
        &format!(
            "--collector-database=sqlite:{}/traces.db",
            directory.path().display()
        ),
    ])?;
    site.wait_for("ctl svc ls catena-collector", " up").await?;

    let server = Server::start("stock").await?;
    let _stock = site
        .register(&format!("stock --url={}", server.url))
        .await?;
    let worker = site
        .worker("mailer --calls=stock --trace-sampling=1")
        .await?;
    site.wait_for("ctl svc ls mailer", " up").await?;
    wait_until("a call has a trace", STEP_TIMEOUT, async || {
        http_get(&worker.variables["STOCK_ADDR"], "/name")
            .await
            .ok()?;
        let traces = site.run("ctl trace ls --service=mailer", "").ok()?;
        traces.contains("GET stock").then_some(())
    })
    .await?;

    let has_line = async |command: &[&str], text: &str| {
        wait_until(text, STEP_TIMEOUT, async || {
            let printed = site.catena.run(command).ok()?.stdout;
            let mut lines = printed.lines();
            let is_found = lines.any(|line| line.contains("mailer") && line.contains(text));
            is_found.then_some(())
        })
        .await
    };
    has_line(&["ctl", "topology"], "stock").await?;
    worker.register.terminate().await?;
    has_line(&["status"], "no instance is up").await
}

/// E1
#[tokio::test]
async fn copy_in_the_plain_layout_stays_in_its_namespace() -> Result<()> {
    let site = Site::start().await?;
    let server = Server::start("production").await?;
    let _stock = site
        .register(&format!("stock --url={} --layouts=plain", server.url))
        .await?;
    let endpoints = site.store.endpoints();
    let get = format!("etcdctl get --prefix /services/stock/ --endpoints={endpoints}");
    site.wait_for(&get, "127.0.0.1").await?;

    let listed = site
        .catena
        .run(&["ctl", "svc", "ls", "stock", "--namespace=staging"])?;
    assert!(!listed.stdout.contains("127.0.0.1"), "{listed:?}");
    Ok(())
}
