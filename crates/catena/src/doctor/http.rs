//! Requests for the health and the metrics of a member or a service.

use std::{path::Path, sync::LazyLock, time::UNIX_EPOCH};

use anyhow::{Error, Result};
use axum::http::{Uri, header};
use catena_middleware::web_client::{WebClient, WebOptions};
use catena_text::{MemberUrl, Url, without_user};
use catena_tls::{Trust, read_identity};

use crate::remote_store::TlsFiles;

/// The most bytes of a response. It leaves room for all metrics of a member.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The response to a health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HealthResponse {
    pub(crate) status: u16,
    /// The server's time from the `Date` header, in seconds since 1970.
    pub(crate) date: Option<u64>,
    pub(crate) body: String,
}

/// The URL of an endpoint without its user. `None` for a Unix socket.
pub(crate) fn member_url(endpoint: &str) -> Option<MemberUrl> {
    let url: MemberUrl = without_user(endpoint).parse().ok()?;
    matches!(url.socket, Url::Http { .. }).then_some(url)
}

/// Reads the files for requests with TLS.
fn tls_options(files: &TlsFiles) -> Result<WebOptions> {
    // Metrics are requested every second, and the system has many certificates.
    static SYSTEM: LazyLock<Option<Trust>> = LazyLock::new(|| Trust::system().ok());
    let identity = || read_identity(Path::new(&files.cert), Path::new(&files.key));
    Ok(WebOptions {
        trust: match files.cacert.as_str() {
            "" => SYSTEM.clone(),
            path => Some(Trust::read(Path::new(path))?),
        },
        identity: (!files.cert.is_empty()).then(identity).transpose()?,
        ..WebOptions::default()
    })
}

/// Sends a GET request on a connection of its own. The files are used only for `https`.
pub(crate) async fn get(url: String, files: &TlsFiles) -> Result<HealthResponse> {
    let url = Uri::try_from(url)?;
    let mut options = match url.scheme_str() {
        Some("https") => tls_options(files)?,
        _ => WebOptions::default(),
    };
    options.body_bytes_max = RESPONSE_BYTES_MAX;

    let client = WebClient::with_options(&url, options).map_err(Error::msg)?;
    let (head, body) = client.get(url).await.map_err(Error::msg)?.into_parts();
    let date = head.headers.get(header::DATE).and_then(|date| {
        let date = httpdate::parse_http_date(date.to_str().ok()?).ok()?;
        Some(date.duration_since(UNIX_EPOCH).ok()?.as_secs())
    });
    Ok(HealthResponse {
        status: head.status.as_u16(),
        date,
        body: String::from_utf8_lossy(&body).into_owned(),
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
        catena_util::task::spawn(async {
            axum::serve(listener, Router::new().route("/health", health)).await
        });
        let url = format!("http://127.0.0.1:{port}/health");
        let response = get(url, &TlsFiles::default()).await.unwrap();
        assert_eq!((response.status, response.date), (200, Some(7)));
        assert_eq!(response.body, r#"{"health":"true"}"#);
    }
}
