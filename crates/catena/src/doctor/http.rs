//! The request for a member's health check.

use std::{io, time::UNIX_EPOCH};

use axum::body::{Body, to_bytes};
use catena_server::Url;
use hyper::{Request, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;

/// The most bytes of a response. It leaves room for all metrics of a member.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The response to a health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HealthResponse {
    pub(super) status: u16,
    /// The server's time from the `Date` header, in seconds since 1970.
    pub(super) date: Option<u64>,
    pub(super) body: String,
}

impl HealthResponse {
    /// Whether a member of etcd reports that a majority has confirmed a linearizable read.
    pub(super) fn is_healthy(&self) -> bool {
        self.status == 200 && self.body.contains(r#""health":"true""#)
    }

    /// Whether a member of etcd reports that the store has exceeded its quota. It then does not
    /// check whether there is a quorum.
    pub(super) fn is_full(&self) -> bool {
        self.body.contains("ALARM NOSPACE")
    }
}

/// Sends a GET request on a connection of its own.
pub(super) async fn get(host: &str, port: u16, path: &str) -> io::Result<HealthResponse> {
    let stream = TokioIo::new(TcpStream::connect((host, port)).await?);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let request = Request::get(path).header(header::HOST, Url::http(host, port).address());
    let request = request.body(Body::empty()).map_err(io::Error::other)?;
    let not_http = |error| io::Error::other(format!("the response is not HTTP: {error}"));
    let (head, body) = sender
        .send_request(request)
        .await
        .map_err(not_http)?
        .into_parts();
    let body = to_bytes(Body::new(body), RESPONSE_BYTES_MAX).await;
    let date = head.headers.get(header::DATE).and_then(|date| {
        let date = httpdate::parse_http_date(date.to_str().ok()?).ok()?;
        Some(date.duration_since(UNIX_EPOCH).ok()?.as_secs())
    });
    Ok(HealthResponse {
        status: head.status.as_u16(),
        date,
        body: String::from_utf8_lossy(&body.map_err(io::Error::other)?).into_owned(),
    })
}

#[cfg(test)]
mod tests {
    use axum::{Router, routing};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn status_date_and_body_are_read() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let date = [(header::DATE, "Thu, 01 Jan 1970 00:00:07 GMT")];
        let health = routing::get(async move || (date, r#"{"health":"true"}"#));
        tokio::spawn(async { axum::serve(listener, Router::new().route("/health", health)).await });
        let response = get("127.0.0.1", port, "/health").await.unwrap();
        assert_eq!((response.status, response.date), (200, Some(7)));
        assert!(response.is_healthy());
    }
}
