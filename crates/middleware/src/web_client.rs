//! [`WebClient`]: calls URLs outside the registry, over HTTP or HTTPS.

use std::{error::Error, io, iter, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_tls::{Trust, handshake_failure};
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header, uri::Scheme};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, ResponseFuture, connect::HttpConnector},
    rt::TokioExecutor,
};
use tokio::time::timeout;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::ring};

/// The largest response that is read.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// How long an unused body is read, so that its connection can be reused.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

/// A client for small requests and responses. It follows no redirects, and has no time limit.
/// Clones share their connections.
#[derive(Clone, Debug)]
pub struct WebClient(Client<HttpsConnector<HttpConnector>, Full<Bytes>>);

impl WebClient {
    /// A client for URLs with the scheme of `url`. For HTTPS, it reads the certificate authorities
    /// of the system, which blocks.
    pub fn new(url: &Uri) -> Result<Self, String> {
        let config = match url.scheme() == Some(&Scheme::HTTPS) {
            true => Trust::system()
                .map_err(|error| error.to_string())?
                .client_config(),
            false => ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
                .with_safe_default_protocol_versions()
                .map_err(|error| error.to_string())?
                .with_root_certificates(RootCertStore::empty()),
        };
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(config.with_no_client_auth())
            .https_or_http()
            .enable_http1()
            .build();
        Ok(Self(Client::builder(TokioExecutor::new()).build(connector)))
    }

    /// Sends a request, and reads the whole response. The error names the cause, but not the URL,
    /// which can contain a secret.
    pub fn send(
        &self,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, Result<Response<Bytes>, String>> {
        let response = self.request(request);
        Box::pin(async {
            let response = response.await.map_err(|error| root_cause(&error))?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
            let body = body.map_err(|error| root_cause(&*error))?;
            Ok(Response::from_parts(head, body.to_bytes()))
        })
    }

    /// Like [`send`](Self::send), for a caller that needs only the status. The body may be of any
    /// size, or never end.
    pub fn status(
        &self,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, Result<StatusCode, String>> {
        let response = self.request(request);
        Box::pin(async {
            let response = response.await.map_err(|error| root_cause(&error))?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect();
            let _connection_is_closed_otherwise = timeout(DRAIN_TIMEOUT, body).await;
            Ok(head.status)
        })
    }

    fn request(&self, mut request: Request<Bytes>) -> ResponseFuture {
        // Some firewalls refuse requests without a user agent.
        let agent = HeaderValue::from_static("catena");
        request.headers_mut().insert(header::USER_AGENT, agent);
        self.0.request(request.map(Full::new))
    }
}

/// The last source of an error. The error itself only says in which step the request failed.
fn root_cause(error: &(dyn Error + 'static)) -> String {
    let sources = iter::successors(Some(error), |error| (*error).source());
    let cause = sources.last().unwrap_or(error);
    // The connector wraps the error of a handshake in a second `io::Error`.
    let wrapped = cause.downcast_ref().and_then(io::Error::get_ref);
    match wrapped.and_then(|wrapped| wrapped.downcast_ref()) {
        Some(handshake) => handshake_failure(handshake, "the server"),
        None => cause.to_string(),
    }
}
