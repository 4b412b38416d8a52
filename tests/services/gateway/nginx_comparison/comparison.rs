//! The test, with the settings of both proxies.

use std::{collections::BTreeSet, net::SocketAddr};

use framework::{programs::Nginx, skip};
use rand::{SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::{
    cases::{Case, Exchange},
    differences::DIFFERENCES,
};
use crate::fixture::{
    TestGateway,
    echo_service::{EchoService, Message},
    http_client::Version,
};

/// The number of cases. Each has its number as its seed.
const CASES: u64 = 600;

fn gateway_routes(url: &str) -> Value {
    json!([
        {"path": "/default/{*rest}", "url": url},
        {
            "path": "/exact/{*rest}", "url": url, "preserve-host": true,
            "decompress-requests": false, "compress-responses": false,
        },
        {"path": "/prefix/{*rest}", "url": url, "rewrite": "/{*rest}"},
        {"path": "/base/{*rest}", "url": format!("{url}/v1")},
    ])
}

/// The same routes for nginx.
fn nginx_settings(url: &str) -> String {
    let common = r#"
        proxy_set_header Connection "";
        proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        proxy_set_header X-Forwarded-Proto $scheme;
        proxy_set_header X-Forwarded-Host $http_host;
    "#;

    format!(
        "
        proxy_http_version 1.1;
        proxy_pass_header Date;
        proxy_pass_header Server;
        underscores_in_headers on;
        absolute_redirect off;
        location /default/ {{ proxy_pass {url}; {common} }}
        location /exact/ {{ proxy_pass {url}; {common} proxy_set_header Host $http_host; }}
        location /prefix/ {{ proxy_pass {url}/; {common} proxy_set_header X-Forwarded-Prefix /prefix; }}
        location /base/ {{ proxy_pass {url}/v1/base/; {common} }}
        "
    )
}

#[tokio::test]
async fn the_gateway_differs_from_nginx_only_as_documented() {
    let program = match Nginx::find() {
        Ok(program) => program,
        Err(missing) => return skip("the comparison with nginx", &missing).unwrap(),
    };
    let service = EchoService::start().await;
    let settings = nginx_settings(&service.url());
    let nginx = Nginx::start(&program, &settings).await.unwrap();
    let gateway = TestGateway::start().await;
    gateway.set_routes(gateway_routes(&service.url()));

    let (mut seen, mut failures) = (BTreeSet::new(), Vec::new());
    for seed in 0..CASES {
        let case = Case::generate(&mut StdRng::seed_from_u64(seed), &service.url());
        let mut expected = exchange(&case, &service, Version::Http1, nginx.address()).await;
        let found = exchange(&case, &service, case.version, gateway.address()).await;
        for (name, apply) in DIFFERENCES {
            let before = expected.clone();
            apply(&case, &mut expected, &found);
            seen.extend((expected != before).then_some(name));
        }

        for (side, expected, found) in [
            ("request", &expected.request, &found.request),
            ("response", &expected.response, &found.response),
        ] {
            let (line, version) = (&case.sent.request.line, case.version);
            let report = |text| format!("seed {seed}, {line}, {version:?}: {side}: {text}");
            failures.extend(compare(expected, found).into_iter().map(report));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_eq!(seen, documented_differences());
}

/// Sends the request of a case through a proxy.
async fn exchange(
    case: &Case,
    service: &EchoService,
    version: Version,
    proxy: SocketAddr,
) -> Exchange {
    service.respond_with(case.sent.response.clone());
    let mut response = case.sent.request.send(version, proxy).await;
    let requests = service.take_requests().try_into();
    let Ok([request]): Result<[Message; 1], _> = requests else {
        panic!(
            "the service must get {} once: {response:?}",
            case.sent.request.line
        );
    };

    response.headers.remove("connection");
    response.headers.remove("transfer-encoding");
    // A proxy that has got all chunks may send their length.
    if case.sent.response.headers.contains_key("transfer-encoding") {
        response.headers.remove("content-length");
    }
    Exchange { request, response }
}

/// Describes the parts in which two messages differ.
fn compare(expected: &Message, found: &Message) -> Vec<String> {
    let mut parts = Vec::new();
    if expected.line != found.line {
        parts.push(format!("expected {}, found {}", expected.line, found.line));
    }
    if expected.body != found.body {
        parts.push("the bodies differ".to_owned());
    }

    for (kind, expected, found) in [
        ("header", &expected.headers, &found.headers),
        ("trailer", &expected.trailers, &found.trailers),
    ] {
        let names = expected.keys().chain(found.keys());
        for name in names.map(|name| name.as_str()).collect::<BTreeSet<_>>() {
            let [expected, found] = [expected, found].map(|all| Vec::from_iter(all.get_all(name)));
            if expected != found {
                parts.push(format!(
                    "{kind} {name}: expected {expected:?}, found {found:?}"
                ));
            }
        }
    }
    parts
}

/// The first column of the table in the documentation.
fn documented_differences() -> BTreeSet<&'static str> {
    let page = include_str!("../../../../docs/reference/gateway-differences.md");
    let (_, section) = page.split_once("## Differences from nginx").unwrap();
    let rows = section.lines().skip_while(|line| !line.starts_with("|---"));
    let cells = rows.skip(1).map_while(|row| row.split('|').nth(1));
    cells.map(str::trim).collect()
}
