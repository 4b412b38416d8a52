//! The flags that decide who may use the HTTP endpoints.

use anyhow::{Result, ensure};
use hyper::Request;
use tokio::net::TcpSocket;

use super::client::{address, post, send};
use crate::session::{Case, Session, case};

pub(crate) const CASES: &[Case] = &[
    case!(pages_get_cors_headers_by_default).members(1),
    case!(only_listed_hosts_and_origins_are_allowed)
        .members(1)
        .fresh(&[
            "--host-whitelist=127.0.0.1,store.example",
            "--cors=https://app.example:8443,http://localhost:3000",
        ]),
    case!(gateway_can_be_switched_off)
        .members(1)
        .fresh(&["--enable-grpc-gateway=false"]),
    case!(port_is_shared_with_the_flag)
        .members(1)
        .fresh(&["--socket-reuse-port=true"]),
    case!(port_is_not_shared_by_default).members(1),
];

const ALLOW_ORIGIN: &str = "access-control-allow-origin";

async fn pages_get_cors_headers_by_default(s: &Session<'_>) -> Result<()> {
    let foreign = if s.differs("foreign-origin") {
        403
    } else {
        400
    };

    let rebound = Request::post("/v3/kv/put")
        .header("origin", "http://b.example")
        .header("host", "b.example");
    ensure!(send(&address(s), rebound, "").await?.status == foreign);

    let own = Request::post("/v3/kv/put").header("origin", format!("http://{}", address(s)));
    ensure!(send(&address(s), own, "").await?.status == 400);

    for (method, path, status) in [
        ("OPTIONS", "/v3/kv/put", 200),
        ("OPTIONS", "/nothing", 200),
        ("POST", "/v3/kv/put", foreign),
        ("GET", "/version", 200),
    ] {
        let request = Request::builder().method(method).uri(path);
        let request = request
            .header("origin", "https://a.example")
            .header("host", "b.example");
        let mut response = send(&address(s), request, "").await?;
        ensure!(
            response.status == status,
            "{method} {path}: {}",
            response.status
        );

        for (name, value) in [
            (ALLOW_ORIGIN, "*"),
            (
                "access-control-allow-methods",
                "POST, GET, OPTIONS, PUT, DELETE",
            ),
            (
                "access-control-allow-headers",
                "accept, content-type, authorization",
            ),
        ] {
            ensure!(
                response.header(name) == Some(value),
                "{method} {path}: {name}"
            );
        }
        ensure!(response.line().await?.is_none() == (method == "OPTIONS"));
    }
    Ok(())
}

async fn only_listed_hosts_and_origins_are_allowed(s: &Session<'_>) -> Result<()> {
    let address = address(s);
    for (host, status) in [
        ("store.example", 200),
        ("store.example:2379", 200),
        ("localhost:2379", 421),
        ("store.example.other.example", 421),
    ] {
        for request in [Request::get("/health"), Request::post("/v3/lease/leases")] {
            let response = send(&address, request.header("host", host), "").await?;
            ensure!(response.status == status, "{host}: {}", response.status);
        }
    }

    let foreign = if s.differs("foreign-origin") {
        403
    } else {
        200
    };

    for (origin, status, is_listed) in [
        ("https://app.example:8443", 200, true),
        ("http://localhost:3000", 200, true),
        (&format!("http://{address}"), 200, false),
        ("https://app.example", foreign, false),
        ("null", foreign, false),
    ] {
        let request = Request::post("/v3/lease/leases").header("origin", origin);
        let response = send(&address, request, "").await?;
        ensure!(response.status == status, "{origin}: {}", response.status);
        ensure!(
            response.header(ALLOW_ORIGIN) == is_listed.then_some(origin),
            "{origin}"
        );
    }

    let without_origin = post(s, "lease/leases", "").await?;
    ensure!(without_origin.status == 200 && without_origin.header(ALLOW_ORIGIN).is_none());
    Ok(())
}

async fn gateway_can_be_switched_off(s: &Session<'_>) -> Result<()> {
    let mut response = post(s, "lease/leases", "").await?;
    ensure!(response.status == 404);
    ensure!(response.line().await?.as_deref() == Some("404 page not found\n"));
    Ok(())
}

/// Whether another socket with `SO_REUSEPORT` can bind the client port of the member.
fn is_port_shared(s: &Session<'_>) -> Result<bool> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseport(true)?;
    Ok(socket.bind(address(s).parse()?).is_ok())
}

async fn port_is_shared_with_the_flag(s: &Session<'_>) -> Result<()> {
    ensure!(is_port_shared(s)?);
    Ok(())
}

async fn port_is_not_shared_by_default(s: &Session<'_>) -> Result<()> {
    ensure!(!is_port_shared(s)?);
    Ok(())
}
