//! Opens the connections of every client.

use std::sync::Arc;

use catena_tls::Trust;
use http::{Uri, uri::Scheme};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::{Error, WebOptions};

pub(crate) type Connector = HttpsConnector<HttpConnector>;

/// A connector for URLs with the scheme of `url`.
pub(crate) fn connector(url: &Uri, options: &WebOptions) -> Result<Connector, Error> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    with_tls(tcp, url, options)
}

/// Adds TLS to the connections of `inner`, if their URL asks for it.
pub(crate) fn with_tls<C>(
    inner: C,
    url: &Uri,
    options: &WebOptions,
) -> Result<HttpsConnector<C>, Error> {
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(tls_config(url, options)?)
        .https_or_http()
        .enable_http1()
        .wrap_connector(inner);
    Ok(connector)
}

fn tls_config(url: &Uri, options: &WebOptions) -> Result<ClientConfig, Error> {
    let config = match &options.trust {
        Some(trust) => trust.client_config(),
        None if url.scheme() == Some(&Scheme::HTTPS) => Trust::system()?.client_config(),
        // Plain HTTP must also work on a system without CA certificates.
        None => ClientConfig::builder_with_provider(Arc::new(catena_tls::ring_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports both versions of TLS")
            .with_root_certificates(RootCertStore::empty()),
    };

    Ok(match &options.identity {
        Some(identity) => config.with_client_cert_resolver(identity.clone()),
        None => config.with_no_client_auth(),
    })
}
