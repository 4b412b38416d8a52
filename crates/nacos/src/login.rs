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
    let (token, ttl) = match authenticator {
        Some(authenticator) => {
            let name = take(&mut params, "username", NAME_CHARS_MAX)?;
            let password = take(&mut params, "password", PASSWORD_CHARS_MAX)?;
            let address = peer.map(|Extension(Peer(address))| address.ip());
            let login = authenticator.log_in_without_session(&name, password, address);
            login.await.map_err(|error| match error.is(&LOGIN_FAILED) {
                // The status of Nacos.
                true => Error::new(403, LOGIN_FAILED.name, error.message().to_owned()),
                false => error,
            })?
        }
        None => (UNCHECKED.0.to_owned(), UNCHECKED.1),
    };
    Ok(Json(
        json!({"accessToken": token, "tokenTtl": ttl.as_secs()}),
    ))
}

fn take(params: &mut Params, name: &'static str, chars_max: usize) -> Result<String> {
    let text = params.take_required(name)?;
    match text.chars().count() <= chars_max {
        true => Ok(text),
        false => Err(refused(
            name,
            &format!("must have at most {chars_max} characters"),
        )),
    }
}
