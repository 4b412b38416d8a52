//! [`Collector`]: a collector with a store, and requests to it.

use std::{fs, path::Path, time::Duration};

use anyhow::{Result, ensure};
use catena_app::data::now_ms;
use catena_middleware::web_client::WebClient;
use catena_telemetry::trace::{
    SpanKind, attribute,
    otlp::{
        collector::trace::v1::ExportTraceServiceRequest,
        resource::v1::Resource,
        trace::v1::{ResourceSpans, ScopeSpans, Span},
    },
};
use framework::{
    Cluster, Placement, RunningTool, Setup, Target, Tool, free_port, http_get, http_request,
    wait_until,
};
use hyper::Request;
use prost::Message;
use tempfile::TempDir;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::process::Servers;

const REQUEST_SPANS: u64 = 500;
const TRACE_SPANS: u64 = 20;
const LARGE_TRACE: u128 = 1;
const LARGE_TRACE_SPANS: u64 = 10_000;

/// The time between two looks at the size of the file.
const SIZE_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) struct Collector {
    process: RunningTool,
    catena: Tool,
    address: String,
    client: WebClient,
    _store: Cluster,
    dir: TempDir,
}

pub(crate) struct LoadResult {
    pub(crate) accepted_per_second: f64,
    pub(crate) refused: u64,
    pub(crate) cores: f64,
    pub(crate) largest_bytes: u64,
}

impl Collector {
    pub(crate) async fn start(program: &Path, size_mib: u32) -> Result<Self> {
        let placement = Placement {
            program: Some(program.into()),
            ..Placement::default()
        };
        let store =
            Cluster::start(Setup::new(Target::Catena, 1).placements(vec![placement])).await?;

        let (dir, address) = (tempfile::tempdir()?, format!("127.0.0.1:{}", free_port()));
        let catena = Tool::new(program.into()).env("CATENA_ENDPOINTS", &store.endpoints());
        let process = catena.spawn(&[
            "run",
            "collector",
            &format!("--collector-listen={address}"),
            &format!(
                "--collector-database=sqlite:{}/traces.db",
                dir.path().display()
            ),
            &format!("--collector-size-mib={size_mib}"),
        ])?;

        let answers = async || catena.run(&["ctl", "trace", "ls"]).ok()?.ok().ok();
        let started = wait_until("the collector answers", Duration::from_secs(60), answers).await;
        ensure!(
            started.is_ok(),
            "the collector does not start: {}",
            process.output()
        );

        Ok(Self {
            process,
            catena,
            client: WebClient::new(&format!("http://{address}").parse()?)
                .map_err(anyhow::Error::msg)?,
            address,
            _store: store,
            dir,
        })
    }

    /// Sends each request when it is due, whether or not the earlier ones are answered.
    pub(crate) async fn load(&self, rate: u32, seconds: u32) -> Result<LoadResult> {
        let requests = (u64::from(rate) * u64::from(seconds)).div_ceil(REQUEST_SPANS);
        let pause = Duration::from_secs(REQUEST_SPANS) / rate;
        let (process, mut answers) = (Servers::new(vec![self.process.id()]), JoinSet::new());
        let (before, begun) = (process.sample()?, Instant::now());
        let (mut sent, mut accepted, mut largest_bytes) = (0, 0, 0);
        while begun.elapsed() < pause * requests as u32 || sent < requests || !answers.is_empty() {
            while sent < requests && begun.elapsed() >= pause * sent as u32 {
                let traces =
                    (0..REQUEST_SPANS / TRACE_SPANS).map(|_| trace(rand::random(), TRACE_SPANS));
                answers.spawn(self.send(traces.flatten().collect())?);
                sent += 1;
            }

            while let Some(is_accepted) = answers.try_join_next() {
                accepted += u64::from(is_accepted?);
            }

            let files = fs::read_dir(self.dir.path())?.flatten();
            let sizes = files.filter_map(|file| Some(file.metadata().ok()?.len()));
            largest_bytes = largest_bytes.max(sizes.sum());
            sleep(SIZE_INTERVAL).await;
        }

        let used = before.until(&process.sample()?);
        Ok(LoadResult {
            accepted_per_second: (accepted * REQUEST_SPANS) as f64 / used.time.as_secs_f64(),
            refused: (requests - accepted) * REQUEST_SPANS,
            cores: used.servers.div_duration_f64(used.time),
            largest_bytes,
        })
    }

    /// The time of a search that finds nothing.
    pub(crate) async fn search(&self) -> Result<Duration> {
        let (search, begun) = (r#"{"attributes": [["user.id", "none"]]}"#, Instant::now());
        let response = http_request(&self.address, "POST", "/v1/trace-search", search).await?;
        ensure!(response.body == "[]", "{}", response.body);
        Ok(begun.elapsed())
    }

    /// Sends the large trace, and returns the time to read it.
    pub(crate) async fn read_large_trace(&self) -> Result<Duration> {
        let is_accepted = self.send(trace(LARGE_TRACE, LARGE_TRACE_SPANS))?.await;
        ensure!(is_accepted, "the collector refuses the large trace");
        let begun = Instant::now();
        let response = http_get(&self.address, &format!("/v1/traces/{LARGE_TRACE:032x}")).await?;
        let time = begun.elapsed();
        ensure!(response.body.matches("self_us").count() as u64 == LARGE_TRACE_SPANS);
        Ok(time)
    }

    pub(crate) fn print_large_trace(&self) -> Result<Duration> {
        let begun = Instant::now();
        self.catena
            .run(&["ctl", "trace", &format!("{LARGE_TRACE:032x}")])?
            .ok()?;
        Ok(begun.elapsed())
    }

    /// The future returns whether the spans were accepted.
    fn send(&self, spans: Vec<Span>) -> Result<impl Future<Output = bool> + use<>> {
        let resource_spans = vec![ResourceSpans {
            resource: Some(Resource {
                attributes: vec![attribute("service.name", "shop".into())],
                ..Resource::default()
            }),
            scope_spans: vec![ScopeSpans {
                spans,
                ..ScopeSpans::default()
            }],
            ..ResourceSpans::default()
        }];

        let request = Request::post(format!("http://{}/v1/traces", self.address))
            .header("content-type", "application/x-protobuf")
            .body(
                ExportTraceServiceRequest { resource_spans }
                    .encode_to_vec()
                    .into(),
            )?;
        let response = self.client.send(request);
        Ok(async { response.await.is_ok_and(|it| it.status().is_success()) })
    }
}

/// A request and its statements, as a binary tree.
fn trace(id: u128, spans: u64) -> Vec<Span> {
    let start = now_ms().cast_unsigned() * 1_000_000;
    let user = id.to_string();
    let attributes = [
        ("db.system.name", "postgresql"),
        ("db.namespace", "shop"),
        (
            "db.query.text",
            "SELECT id, name, price_cents FROM products WHERE sku = ? AND available > ?",
        ),
        ("server.address", "db.example.com"),
        ("thread.name", "worker-12"),
        ("user.id", &user),
    ];

    let attributes = Vec::from(attributes.map(|(key, text)| attribute(key, text.into())));
    let span = |number: u64| Span {
        trace_id: id.to_be_bytes().into(),
        span_id: number.to_be_bytes().into(),
        parent_span_id: (number / 2).to_be_bytes().into(),
        name: if number == 1 {
            "GET /products"
        } else {
            "SELECT products"
        }
        .to_owned(),
        kind: if number == 1 {
            SpanKind::Server
        } else {
            SpanKind::Client
        }
        .into(),
        start_time_unix_nano: start + number * 1000,
        end_time_unix_nano: start + number * 1000 + 2_000_000,
        attributes: attributes.clone(),
        ..Span::default()
    };

    // A span is exported when it ends, so children come before their parent.
    (1..=spans).rev().map(span).collect()
}
