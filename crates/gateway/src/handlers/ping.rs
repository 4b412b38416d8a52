//! `GET /ping`: a check that does not call any service.

use axum::Router;
use catena_middleware::Success;
use serde::Serialize;

use crate::endpoints::PING;

/// The payload of the response.
#[derive(Serialize)]
struct Pong {
    message: &'static str,
}

pub(crate) fn router() -> Router {
    Router::new().route(PING.path, PING.to(ping))
}

async fn ping() -> Success<Pong> {
    Success::new(Pong { message: "pong" })
}
