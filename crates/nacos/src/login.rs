//! The login of Nacos' clients, with the accounts of `catena ctl auth`.

use std::time::Duration;

use axum::{Extension, Json, Router, extract::State, middleware::from_fn};
use catena_app::auth::{Authenticator, LOGIN_FAILED};
use catena_middleware::{error::Error, fixed_route::with_timeout, observe::Peer};
use serde_json::{Value, json};

use crate::{
    error::Result,
    params::{Params, refused},
    routes::{LOG_IN, LOG_IN_SHORT, LOG_IN_V3},
};

/// The longest name and password, as for `/auth/login`. Hashing a long password takes long.
const NAME_CHARS_MAX: usize = 128;
const PASSWORD_CHARS_MAX: usize = 1024;

/// The token without authentication. Clients that have a password do not start without a token.
const UNCHECKED: (&str, Duration) = ("unchecked", Duration::from_secs(300));

pub(crate) fn router(authenticator: Option<Authenticator>) -> Router {
    let routes = [LOG_IN, LOG_IN_SHORT, LOG_IN_V3].into_iter();
    let router = routes.fold(Router::new(), |router, route| {
        router.route(route.path, route.to(log_in))
    });
    router
        .route_layer(from_fn(with_timeout))
        .with_state(authenticator)
}

async fn log_in(
    State(authenticator): State<Option<Authenticator>>,
    peer: Option<Extension<Peer>>,
    mut params: Params,
) -> Result<Json<Value>> {
    let (name, (token, ttl)) = match authenticator {
        Some(authenticator) => {
            let (name, password) = (
                params.take_required("username")?,
                params.take_required("password")?,
            );
            let token = token(&authenticator, &name, password, peer.as_deref()).await?;
            (Some(name), token)
        }
        None => (
            params.take_optional("username"),
            (UNCHECKED.0.to_owned(), UNCHECKED.1),
        ),
    };

    // No account can use Nacos' API for users and roles.
    Ok(Json(
        json!({"accessToken": token, "tokenTtl": ttl.as_secs(), "globalAdmin": false, "username": name}),
    ))
}

/// A token for an account, and its TTL.
pub(crate) async fn token(
    authenticator: &Authenticator,
    name: &str,
    password: String,
    peer: Option<&Peer>,
) -> Result<(String, Duration)> {
    for (field, text, chars_max) in [
        ("username", name, NAME_CHARS_MAX),
        ("password", &password, PASSWORD_CHARS_MAX),
    ] {
        if text.chars().count() > chars_max {
            return Err(refused(
                field,
                &format!("must have at most {chars_max} characters"),
            ));
        }
    }

    let login = authenticator.log_in_without_session(
        name,
        password,
        peer.map(|Peer(address)| address.ip()),
    );
    Ok(login.await.map_err(|error| match error.is(&LOGIN_FAILED) {
        // The status of Nacos.
        true => Error::new(403, LOGIN_FAILED.name, error.message().to_owned()),
        false => error,
    })?)
}
