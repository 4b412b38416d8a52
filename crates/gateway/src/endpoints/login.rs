//! Logins.

use catena_app::auth::{AUTH_NOT_READY, LOGIN_FAILED, TOKEN_INVALID, TOO_MANY_LOGINS};
use catena_app::module::rest::{
    Content, DocumentedResponse, DocumentedRoute,
    schema::{any, integer, list_of, object, of_fields, text},
};
use catena_middleware::{
    error::{Reason, reasons},
    validate::{Field, Rule},
};
use serde_json::{Value, json};

pub(crate) static USERNAME: Field = Field::new(
    "username",
    "用户名",
    &[Rule::Required, Rule::NotBlank, Rule::MaxChars(128)],
);

/// The length is limited, because hashing a long password takes long.
pub(crate) static PASSWORD: Field =
    Field::new("password", "密码", &[Rule::Required, Rule::MaxChars(1024)]);

pub(crate) static REFRESH_TOKEN: Field = Field::new(
    "refresh_token",
    "刷新令牌",
    &[Rule::Required, Rule::NotBlank],
);

pub(crate) static LOG_IN: DocumentedRoute = DocumentedRoute {
    body: Some(Content::Json(|| {
        of_fields(&[("string", &USERNAME), ("string", &PASSWORD)])
    })),
    responses: &[DocumentedResponse::data(
        "the tokens of the new session",
        tokens,
    )],
    errors: &[
        &LOGIN_FAILED,
        &LOGIN_IS_OFF,
        &TOO_MANY_LOGINS,
        &AUTH_NOT_READY,
        &reasons::UNAVAILABLE,
    ],
    ..DocumentedRoute::new("POST", "/auth/login", "log in with a name and a password")
};

pub(crate) static REFRESH: DocumentedRoute = DocumentedRoute {
    body: Some(Content::Json(refresh_token)),
    responses: &[DocumentedResponse::data(
        "new tokens; the old refresh token no longer works",
        tokens,
    )],
    errors: &[
        &TOKEN_INVALID,
        &LOGIN_IS_OFF,
        &AUTH_NOT_READY,
        &reasons::UNAVAILABLE,
    ],
    ..DocumentedRoute::new(
        "POST",
        "/auth/refresh",
        "get new tokens for a refresh token",
    )
};

pub(crate) static LOG_OUT: DocumentedRoute = DocumentedRoute {
    body: Some(Content::Json(refresh_token)),
    responses: &[DocumentedResponse::new(
        204,
        "the tokens of the session no longer work",
        None,
    )],
    // A refresh token that no longer works is not an error.
    errors: &[&LOGIN_IS_OFF, &AUTH_NOT_READY, &reasons::UNAVAILABLE],
    ..DocumentedRoute::new("POST", "/auth/logout", "log out")
};

pub(crate) static PUBLIC_KEYS: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "a JSON Web Key Set",
        Some(Content::Json(|| object(json!({ "keys": list_of(any()) })))),
    )],
    errors: &[&AUTH_NOT_READY],
    ..DocumentedRoute::new(
        "GET",
        "/.well-known/jwks.json",
        "the keys that verify tokens of this gateway",
    )
};

/// The settings for authentication have no table `login`.
static LOGIN_IS_OFF: Reason = Reason::with_text(404, "ROUTE_NOT_FOUND", "logins are turned off");

fn refresh_token() -> Value {
    of_fields(&[("string", &REFRESH_TOKEN)])
}

fn tokens() -> Value {
    object(json!({
        "access_token": text(),
        "token_type": {"const": "Bearer"},
        "expires_in": integer(),
        "refresh_token": text()
    }))
}
