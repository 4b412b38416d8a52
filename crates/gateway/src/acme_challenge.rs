//! [`Challenge`]: the request with which a CA checks that the gateways serve a host.

use std::sync::Arc;

use catena_acme::Acme;
use catena_middleware::path::host;
use http::Request;

const PREFIX: &str = "/.well-known/acme-challenge/";

/// Both ports answer it, because a CDN in front can send all requests over HTTPS.
#[derive(Clone)]
pub(crate) struct Challenge {
    acme: Arc<Acme>,
    host: String,
    token: String,
}

impl Challenge {
    /// `None` for any other request.
    pub(crate) fn of<B>(acme: Option<&Arc<Acme>>, request: &Request<B>) -> Option<Self> {
        let (acme, token) = (acme?, request.uri().path().strip_prefix(PREFIX)?);
        Some(Self {
            acme: acme.clone(),
            host: host(request)?,
            token: token.to_owned(),
        })
    }

    /// For other hosts, an upstream may be ordering a certificate.
    pub(crate) fn is_for_own_host(&self) -> bool {
        self.acme.has_host(&self.host)
    }

    /// `None` if no order has this token.
    pub(crate) async fn answer(&self) -> Option<String> {
        self.acme.challenge(&self.host, &self.token).await
    }
}
