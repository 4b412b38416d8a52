//! Reads a JSON document of an issuer over HTTP or HTTPS.

use std::{error::Error, io, iter, sync::Arc};

use bytes::Bytes;
use catena_tls::{Trust, handshake_failure};
use http::{Request, Uri, header, uri::Scheme};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use tokio::task::spawn_blocking;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::ring};
use url::Url;

use super::BoxError;

/// The largest response that is read.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The most redirects that are followed. Issuers need one or two, so more indicate a loop.
const REDIRECTS_MAX: usize = 5;

/// The body at a URL, without a byte-order mark. Follows redirects.
pub(super) async fn download(url: &Uri) -> Result<Vec<u8>, BoxError> {
    let mut url = url.clone();
    for _ in 0..=REDIRECTS_MAX {
        // Firewalls in front of some issuers refuse requests without a user agent.
        let request = Request::get(&url)
            .header(header::ACCEPT, "application/json")
            .header(header::USER_AGENT, "catena")
            .body(Empty::new())?;
        let response = client(&url).await?.request(request).await;
        let response = response.map_err(|error| format!("{url}: {}", root_cause(&error)))?;
        let status = response.status();
        match response.headers().get(header::LOCATION) {
            Some(location) if status.is_redirection() => {
                url = follow(&url, &String::from_utf8_lossy(location.as_bytes()))?;
            }
            _ if status.is_success() => {
                let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
                let body = body.collect().await?.to_bytes();
                return Ok(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&body).to_vec());
            }
            _ => return Err(format!("{url}: the status is {status}").into()),
        }
    }
    Err(format!("there are more than {REDIRECTS_MAX} redirects").into())
}

/// The URL to which a reference in the response from `base` leads. It never leads from HTTPS to
/// HTTP, where anybody on the network could replace the keys.
pub(super) fn follow(base: &Uri, reference: &str) -> Result<Uri, BoxError> {
    let url = Url::parse(&base.to_string()).and_then(|base| base.join(reference));
    let url = url.map_err(|error| format!("{base} refers to an invalid URL: {error}"))?;
    match (base.scheme_str(), url.scheme()) {
        (_, "https") | (Some("http"), "http") => Ok(url.as_str().parse()?),
        _ => Err(format!("{base} refers to {url}, which does not use HTTPS").into()),
    }
}

/// A client for one URL. Only HTTPS needs the authorities of the system, which can be missing.
async fn client(
    url: &Uri,
) -> Result<Client<HttpsConnector<HttpConnector>, Empty<Bytes>>, BoxError> {
    let config = match url.scheme() == Some(&Scheme::HTTPS) {
        true => spawn_blocking(Trust::system).await??.client_config(),
        false => ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(RootCertStore::empty()),
    };
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(config.with_no_client_auth())
        .https_or_http()
        .enable_http1()
        .build();
    Ok(Client::builder(TokioExecutor::new()).build(connector))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_never_lead_from_https_to_http() {
        for (base, reference, expected) in [
            ("http://a/b/c", "../d?e", Some("http://a/d?e")),
            ("http://a/b", "https://c/d", Some("https://c/d")),
            ("https://a/b", "//c/d", Some("https://c/d")),
            ("https://a/b", "http://a/b", None),
            ("https://a/b", "HTTP://a/b", None),
            ("http://a/b", "file:///keys", None),
        ] {
            let found = follow(&base.parse().unwrap(), reference).ok();
            assert_eq!(found.map(|url| url.to_string()).as_deref(), expected);
        }
    }
}
