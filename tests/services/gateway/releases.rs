//! Streams and routes while their service, their gateway or the store restarts.

use std::{fs, sync::Arc};

use anyhow::{Result, ensure};
use framework::{Cluster, RunningTool, Setup, Target, Tool, free_port, http_get, root, wait_until};
use futures_util::{StreamExt, stream};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Duration, sleep},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    fixture::STEP_TIMEOUT,
    tls::{client_config, identity, write_files},
};

/// `CATENA_TEST_STREAMS` sets another number.
const DEFAULT_STREAMS: usize = 500;

/// The streams that are opened at the same time.
const OPENING_MAX: usize = 50;

/// `--gateway-unregistered-timeout`.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// A store, and what gateways and programs need to start on it.
struct Site {
    store: Cluster,
    catena: Tool,
    port: u16,
    tls: TlsConnector,
    directory: TempDir,
}

/// A response that has begun, and what has arrived of it.
struct Stream(TlsStream<TcpStream>, String);

impl Site {
    async fn start() -> Self {
        let store = Cluster::start(Setup::new(Target::Catena, 1)).await.unwrap();
        let catena = Tool::new(Target::Catena.program().unwrap());
        let directory = tempfile::tempdir().unwrap();
        let identity = identity();
        write_files(directory.path(), &identity);

        Self {
            catena: catena.env("CATENA_ENDPOINTS", &store.endpoints()),
            store,
            port: free_port(),
            tls: Arc::new(client_config(&[&identity], None)).into(),
            directory,
        }
    }

    fn spawn(&self, line: &str) -> RunningTool {
        let arguments: Vec<_> = line.split(' ').collect();
        self.catena.spawn(&arguments).unwrap()
    }

    fn run(&self, line: &str) -> String {
        let arguments: Vec<_> = line.split(' ').collect();
        self.catena.run(&arguments).unwrap().ok().unwrap()
    }

    fn start_gateway(&self) -> RunningTool {
        let directory = self.directory.path().display();
        self.spawn(&format!(
            "run gateway --gateway-built-in=none --log-level=warn --state-dir={directory}/state --stop-timeout=10m \
             --gateway-listen=127.0.0.1:{} --gateway-admin-listen=127.0.0.1:0 --gateway-unregistered-timeout={SILENCE_MAX:?} \
             --gateway-tls-cert={directory}/server.pem --gateway-tls-key={directory}/server.key",
            self.port
        ))
    }

    fn register(&self, port: u16) -> RunningTool {
        let program = root().join("tests/peers/python/streams.py");
        self.spawn(&format!(
            "register api --url=http://127.0.0.1:{port} --drain-delay=100ms --stop-timeout=10m -- python3 {} {port}",
            program.display()
        ))
    }

    fn publish(&self, routes: &Value) {
        let document = json!({"gateway": {"routes": routes}}).to_string();
        let put = [
            "ctl",
            "config",
            "put",
            "gateway",
            "routes.json",
            "-",
            "--force",
        ];
        self.catena
            .run_with_input(&put, &document)
            .unwrap()
            .ok()
            .unwrap();
    }

    /// Sends a request, and reads until `expected` has arrived.
    async fn open(&self, path: &str, expected: &str) -> Result<Stream> {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).await?;
        stream.set_nodelay(true)?;
        let mut stream = self.tls.connect("localhost".try_into()?, stream).await?;
        let request =
            format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;

        let mut stream = Stream(stream, String::new());
        stream.read_until(expected).await?;
        Ok(stream)
    }

    async fn wait_for(&self, path: &str, expected: &str) -> Stream {
        let what = format!("{path} returns {expected}");
        let open = async || self.open(path, expected).await.ok();
        wait_until(&what, STEP_TIMEOUT, open).await.unwrap()
    }

    async fn wait_for_instances(&self, expected: &str) {
        let is_listed = async || self.run("ctl svc ls api").contains(expected).then_some(());
        wait_until(expected, STEP_TIMEOUT, is_listed).await.unwrap();
    }
}

impl Stream {
    async fn read_until(&mut self, expected: &str) -> Result<()> {
        let mut bytes = [0; 512];
        while !self.1.contains(expected) {
            let length = self.0.read(&mut bytes).await.unwrap_or(0);
            ensure!(length > 0, "the response has ended: {}", self.1);
            self.1 += &String::from_utf8_lossy(&bytes[..length]);
        }
        Ok(())
    }

    async fn assert_complete(mut self) {
        self.read_until("data: done\n\n\r\n0\r\n\r\n")
            .await
            .unwrap();
    }
}

/// G17.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_stay_open_through_a_publication_releases_and_a_restart_of_the_store() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )
    .unwrap();
    let mut site = Site::start().await;
    let port = free_port();
    let mut old_program = site.register(port);
    let mut old_gateway = site.start_gateway();
    let api = json!({"path": "/api/{*rest}", "service": "api"});
    site.publish(&json!([api]));
    site.wait_for("/api/port", "data: port").await;

    let count =
        std::env::var("CATENA_TEST_STREAMS").map_or(DEFAULT_STREAMS, |it| it.parse().unwrap());
    let opening =
        stream::iter(0..count).map(async |_| site.open("/api/events", "data: port").await.unwrap());
    let streams: Vec<_> = opening.buffer_unordered(OPENING_MAX).collect().await;

    site.publish(&json!([api, {"path": "/news", "status": 200, "body": "published"}]));
    site.wait_for("/news", "published").await;

    old_program.signal(Signal::TERM).unwrap();
    site.wait_for_instances(&format!("draining, finishing {count} streams"))
        .await;
    site.store.members[0].kill().unwrap();
    site.store.start_all().await.unwrap();

    // Both successors use the ports of the old processes, and the gateway also their state directory.
    let _new_program = site.register(port);
    site.wait_for_instances("up, weight").await;
    old_gateway.signal(Signal::TERM).unwrap();
    let is_refused = async || TcpStream::connect(("127.0.0.1", site.port)).await.err();
    wait_until("the port is closed", STEP_TIMEOUT, is_refused)
        .await
        .unwrap();
    let _new_gateway = site.start_gateway();
    site.wait_for("/api/port", "data: port").await;

    old_program.write_stdin("finish\n").unwrap();
    for stream in streams {
        stream.assert_complete().await;
    }
    for process in [&mut old_program, &mut old_gateway] {
        let (code, output) = process.wait().await.unwrap();
        assert_eq!(code, 0, "{output}");
    }
    site.wait_for_instances("up, weight").await;
}

/// G17.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn program_that_deregisters_itself_finishes_its_quiet_stream() {
    let site = Site::start().await;
    let port = free_port().to_string();
    let python = Tool::new("python3".into()).leading_arg(
        &root()
            .join("tests/peers/python/streams.py")
            .display()
            .to_string(),
    );
    let program = python.spawn(&[&port]).unwrap();
    site.run(&format!(r#"etcdctl --endpoints={} put /microservices/api/1 {{"id":"1","name":"api","endpoints":["http://127.0.0.1:{port}"]}}"#, site.store.endpoints()));
    let _gateway = site.start_gateway();
    site.publish(&json!([{"path": "/api/{*rest}", "service": "api"}]));
    let stream = site.wait_for("/api/events", "data: port").await;

    program.signal(Signal::TERM).unwrap();
    let is_refused = async || TcpStream::connect(format!("127.0.0.1:{port}")).await.err();
    wait_until("the port is closed", STEP_TIMEOUT, is_refused)
        .await
        .unwrap();
    site.run(&format!(
        "etcdctl --endpoints={} del /microservices/api/1",
        site.store.endpoints()
    ));
    sleep(4 * SILENCE_MAX).await;

    program.write_stdin("finish\n").unwrap();
    stream.assert_complete().await;
}

/// G18.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateway_restarts_without_the_store_and_then_follows_a_restored_one() {
    let mut site = Site::start().await;
    let port = free_port();
    let _program = site.register(port);
    let gateway = site.start_gateway();
    let news = |text| json!({"path": "/news", "status": 200, "body": text});
    site.publish(&json!([news("in the backup")]));
    let backup = site.directory.path().join("backup");
    site.store.members[0].stop().unwrap();
    let copy = |from: &_, to: &_| {
        Tool::new("cp".into())
            .run(&[std::path::Path::new("-a"), from, to])
            .unwrap()
            .ok()
            .unwrap()
    };
    let data = site.store.members[0].data_dir();
    copy(&data, &backup);
    site.store.start_all().await.unwrap();

    // An instance that is still starting would be cached as such.
    site.wait_for_instances("up, weight").await;
    site.publish(&json!([news("after the backup"), {"path": "/api/{*rest}", "service": "api"}]));
    // The gateway saves the instances of a service that it has never called.
    let cache = format!("state/gateway-default-{}.cache", site.port);
    let is_cached = async || {
        let cached = fs::read(site.directory.path().join(&cache)).ok()?;
        let address = format!("{port}");
        String::from_utf8_lossy(&cached)
            .contains(&address)
            .then_some(())
    };
    wait_until("the instance is cached", STEP_TIMEOUT, is_cached)
        .await
        .unwrap();
    site.wait_for("/news", "after the backup").await;
    site.store.members[0].kill().unwrap();
    gateway.terminate().await.unwrap();

    let _gateway = site.start_gateway();
    site.wait_for("/news", "after the backup").await;
    site.wait_for("/api/port", "data: port").await;

    fs::remove_dir_all(&data).unwrap();
    copy(&backup, &data);
    site.store.start_all().await.unwrap();
    site.wait_for("/news", "in the backup").await;
}

/// G18.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateway_stays_ready_while_its_neighbour_lacks_the_store() {
    let mut site = Site::start().await;
    let [gateway, chat] = [site.port, free_port()].map(|port| format!("127.0.0.1:{port}"));
    let _process = site.spawn(&format!(
        "run gateway chat --gateway-built-in=none --gateway-admin-listen=127.0.0.1:0 --gateway-listen={gateway} \
         --chat-listen={chat} --chat-ttl=2s"
    ));
    let readiness = async |address| Some(http_get(address, "/readyz").await.ok()?.status);
    let wait_for = async |address, status| {
        let has_status = async || readiness(address).await.filter(|it| *it == status);
        wait_until(address, STEP_TIMEOUT, has_status).await.unwrap();
    };

    wait_for(&chat, 200).await;
    wait_for(&gateway, 200).await;
    site.store.members[0].kill().unwrap();
    wait_for(&chat, 503).await;
    assert_eq!(readiness(&gateway).await, Some(200));
}
