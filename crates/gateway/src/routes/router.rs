//! `/ping`, and the routes of the user service.

use axum::Router;

use super::{get_user, ping, users};
use crate::{
    UserClient,
    endpoints::{
        CHANGE_USER, CREATE_USER, DELETE_USER, GET_USER, LIST_USERS, PING, READ_USER, REPLACE_USER,
    },
};

/// The router for the routes with handlers in this module. The middleware serves `/healthz` and
/// `/readyz`.
pub(crate) fn router(users: Option<UserClient>) -> Router {
    let users = users.map(|users| user_routes().with_state(users));
    users
        .unwrap_or_default()
        .route(PING.path, PING.to(ping::ping))
}

fn user_routes() -> Router<UserClient> {
    Router::new()
        .route(GET_USER.path, GET_USER.to(get_user::get_user))
        .route(CREATE_USER.path, CREATE_USER.to(users::create))
        .route(LIST_USERS.path, LIST_USERS.to(users::list))
        .route(READ_USER.path, READ_USER.to(users::get))
        .route(REPLACE_USER.path, REPLACE_USER.to(users::update))
        .route(CHANGE_USER.path, CHANGE_USER.to(users::patch))
        .route(DELETE_USER.path, DELETE_USER.to(users::delete))
}
