//! Traces with programs of other projects: a collector, and a service in Python.

use anyhow::Result;
use framework::{
    Tool, case, free_port,
    programs::{python, python_packages},
};

use crate::{
    Case,
    fixture::Chain,
    observe::traces::{open_shop, start_collector, trace_of_order, wait_for_edges},
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(another_collector_gets_the_same_traces),
    case!(a_python_service_appears_in_the_trace_of_an_order),
];

pub(super) const PYTHON_SDK: &str = "opentelemetry-sdk==1.46.2 opentelemetry-api==1.46.2 opentelemetry-semantic-conventions==0.67b2 \
    opentelemetry-exporter-otlp-proto-grpc==1.46.1 opentelemetry-exporter-otlp-proto-http==1.46.1 \
    opentelemetry-exporter-otlp-proto-common==1.46.1 opentelemetry-exporter-otlp-common==0.67b1 \
    opentelemetry-exporter-http-transport==0.67b1 opentelemetry-proto==1.46.1 googleapis-common-protos==1.76.0 grpcio==1.86.1 \
    protobuf==7.37.1 requests==2.34.2 certifi==2026.10.19.post1 charset-normalizer==3.5.3 idna==3.22 urllib3==2.8.1 \
    typing-extensions==4.16.0";

/// It has no wheel after Python 3.13. The test runs only the executable in it, which then links Debian's
/// libpython3.11.
const ROTEL: &str = "rotel==0.0.1a15 --python-version=3.11 --only-binary=:all:";

/// rotel passes its spans on to the collector of a second system, which has no other source.
async fn another_collector_gets_the_same_traces(chain: &mut Chain) -> Result<()> {
    let rotel = Tool::new(python_packages(ROTEL)?.join("rotel/rotel-agent"));
    let mut second = Chain::new(framework::Target::Catena).await?;
    start_collector(&mut second)?;
    second.ctl("trace ls").await?;

    let [grpc, http] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let _rotel = rotel.spawn(&[
        "start".to_owned(),
        format!("--otlp-grpc-endpoint={grpc}"),
        format!("--otlp-http-endpoint={http}"),
        format!(
            "--otlp-exporter-endpoint=http://{}",
            second.address("collector", "collector")
        ),
        "--otlp-exporter-protocol=grpc".to_owned(),
    ])?;

    start_collector(chain)?;
    for (service, address, protocol, compression) in [
        ("gateway", &grpc, "grpc", "none"),
        ("order", &grpc, "grpc", "gzip"),
        ("inventory", &http, "http/protobuf", "none"),
        ("payment", &http, "http/protobuf", "gzip"),
        ("notification", &http, "http/json", "none"),
    ] {
        chain.variables = vec![
            ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}")),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", protocol.to_owned()),
            ("OTEL_EXPORTER_OTLP_COMPRESSION", compression.to_owned()),
        ];
        chain.add(service, &[service])?;
    }

    chain.wait_until_ready().await?;
    open_shop(chain, "ann").await?;

    let order = chain.gateway.place("ann", "a", 1).await?;
    let spans = [
        "gateway POST",
        "catena-inventory process",
        "catena-payment process",
        "catena-notification process",
    ];

    let trace = trace_of_order(chain, &order, &spans).await?;
    let has_all = |lines: &[String]| {
        trace
            .rows
            .iter()
            .all(|row| lines.iter().any(|line| line.starts_with(&row.id)))
    };
    second
        .ctl_until(&format!("trace {}", trace.id), has_all)
        .await
        .map(drop)
}

/// The service receives the order's webhook, and then calls the gateway.
async fn a_python_service_appears_in_the_trace_of_an_order(chain: &mut Chain) -> Result<()> {
    let (service, port) = (
        python("traced_service.py", PYTHON_SDK)?,
        free_port().to_string(),
    );
    chain.set(
        "notification-webhooks",
        &format!("http://127.0.0.1:{port}/hook"),
    );
    chain.set(
        "notification-webhook-secret",
        &format!("whsec_{}", "abcd".repeat(8)),
    );
    start_collector(chain)?;

    let service = service
        .env(
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            &format!("http://{}", chain.address("collector", "collector")),
        )
        .env("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
        .env("OTEL_BSP_SCHEDULE_DELAY", "100")
        .spawn(&[&port, &chain.gateway.address])?;

    chain.start_together().await?;
    open_shop(chain, "ann").await?;
    poll("the service listens", async || {
        service.output().contains("listening").then_some(())
    })
    .await?;

    let order = chain.gateway.place("ann", "a", 1).await?;
    let spans = [
        "gateway POST /orders",
        "mailer POST /hook",
        "mailer SELECT",
        "stock-check GET",
        "gateway GET /products",
    ];

    let trace = trace_of_order(chain, &order, &spans).await?;
    let hook = trace.rows.iter().find(|row| row.name == "POST /hook");
    let hook = hook.map_or("", |row| &row.id);
    let details = chain
        .ctl(&format!("trace {} --span {hook}", trace.id))
        .await?;
    assert!(
        details.contains(&"http.request.header.webhook-signature=(hidden)".to_owned()),
        "{details:?}"
    );

    let edges = [
        ("catena-notification", "mailer"),
        ("mailer", "postgresql:mail"),
        ("stock-check", "gateway"),
    ];
    wait_for_edges(chain, &edges).await
}
