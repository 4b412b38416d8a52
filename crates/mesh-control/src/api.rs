//! The HTTP routes of the control plane. Neither needs a client certificate.

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::State,
    http::HeaderMap,
    routing::{get, post},
};
use catena_app::{App, Error, Keyring, Result, reasons};
use catena_mesh::{CERTIFICATES_PATH, CertificateRequest, Issued, Token};
use tokio::sync::OnceCell;

use crate::{
    authority::Authority,
    status::{QUERY_HEADER, STATUS_PATH, Status, query_key},
    tokens::Tokens,
    xds,
};

pub(crate) struct Api {
    pub(crate) app: App,
    pub(crate) keyring: Keyring,
    pub(crate) trust_domain: String,
    pub(crate) lifetime: Duration,
    pub(crate) authority: OnceCell<Authority>,
    pub(crate) tokens: Tokens,
    pub(crate) xds: xds::Server,
}

impl Api {
    pub(crate) fn routes(self: Arc<Self>) -> Router {
        Router::new()
            .route(CERTIFICATES_PATH, post(certificate))
            .route(STATUS_PATH, get(status))
            .with_state(self)
    }

    pub(crate) async fn issue(&self, service: &str, key: Vec<u8>) -> anyhow::Result<Issued> {
        let open = async || {
            // Created here, because the console has no right to write it.
            query_key(&self.app).value().await?;
            Authority::open(&self.app, &self.keyring, &self.trust_domain).await
        };
        let authority = self.authority.get_or_try_init(open).await?;
        authority.issue(service, &key, self.lifetime)
    }
}

async fn certificate(
    State(api): State<Arc<Api>>,
    Json(request): Json<CertificateRequest>,
) -> Result<Json<Issued>> {
    let refused = |text: String| Error::of(&reasons::PERMISSION_DENIED).with_message(text);
    let token = Token::parse(&request.token).map_err(|error| refused(error.to_string()))?;
    let service = token.service();
    let is_valid = api.tokens.is_valid(&token).await;
    if !is_valid.map_err(|error| Error::of(&reasons::UNAVAILABLE).with_source(error))? {
        return Err(refused(format!(
            "the token is revoked, or is for another namespace; create one with `catena ctl mesh \
             token {service}`"
        )));
    }
    let issued = api.issue(service.as_str(), request.public_key).await;
    let issued = issued.map_err(|error| refused(error.to_string()))?;
    tracing::info!(%service, "issued a certificate");
    Ok(Json(issued))
}

async fn status(State(api): State<Arc<Api>>, headers: HeaderMap) -> Result<Json<Status>> {
    let given = headers.get(QUERY_HEADER).map(|it| it.as_bytes());
    query_key(&api.app).check_value(given).await?;
    Ok(Json(api.xds.status()))
}
