//! `/auth/…`: logging in, refreshing tokens, and logging out. `/.well-known/jwks.json`: the public
//! keys.

use axum::{Extension, Json as PlainJson, Router, extract::State};
use catena_app::auth::{Authenticator, Tokens};
use catena_middleware::{Success, error::Result, extract::Json, observe::Peer};
use http::StatusCode;
use serde::Serialize;

use crate::endpoints::{LOG_IN, LOG_OUT, PASSWORD, PUBLIC_KEYS, REFRESH, REFRESH_TOKEN, USERNAME};

/// The routes for clients that log in.
#[inline]
pub fn router(authenticator: Authenticator) -> Router {
    Router::new()
        .route(LOG_IN.path, LOG_IN.to(log_in))
        .route(REFRESH.path, REFRESH.to(refresh))
        .route(LOG_OUT.path, LOG_OUT.to(log_out))
        .route(PUBLIC_KEYS.path, PUBLIC_KEYS.to(public_keys))
        .with_state(authenticator)
}

/// The names of the fields are those of OAuth 2.
#[derive(Serialize)]
struct TokenResponse {
    access_token: String,
    token_type: &'static str,
    /// In seconds.
    expires_in: u64,
    refresh_token: String,
}

impl From<Tokens> for TokenResponse {
    fn from(tokens: Tokens) -> Self {
        Self {
            access_token: tokens.access,
            token_type: "Bearer",
            expires_in: tokens.access_ttl.as_secs(),
            refresh_token: tokens.refresh,
        }
    }
}

async fn log_in(
    State(authenticator): State<Authenticator>,
    peer: Option<Extension<Peer>>,
    Json(body): Json,
) -> Result<Success<TokenResponse>> {
    let mut body = body.fields()?;
    let (name, password) = (body.text(&USERNAME), body.text(&PASSWORD));
    body.finish()?;
    let (name, password) = (name.unwrap_or_default(), password.unwrap_or_default());
    let address = peer.map(|Extension(Peer(address))| address.ip());
    let tokens = authenticator.log_in(&name, password, address).await?;
    Ok(Success::new(tokens.into()))
}

async fn refresh(
    State(authenticator): State<Authenticator>,
    body: Json,
) -> Result<Success<TokenResponse>> {
    let tokens = authenticator.refresh(&refresh_token(body)?).await?;
    Ok(Success::new(tokens.into()))
}

async fn log_out(State(authenticator): State<Authenticator>, body: Json) -> Result<StatusCode> {
    let token = refresh_token(body)?;
    authenticator.log_out(&token).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn refresh_token(Json(body): Json) -> Result<String> {
    let mut body = body.fields()?;
    let token = body.text(&REFRESH_TOKEN);
    body.finish()?;
    Ok(token.unwrap_or_default())
}

/// Other services expect the key set itself, without an envelope.
async fn public_keys(
    State(authenticator): State<Authenticator>,
) -> Result<PlainJson<impl Serialize>> {
    Ok(PlainJson(authenticator.public_keys()?))
}
