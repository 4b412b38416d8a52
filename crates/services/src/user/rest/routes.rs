//! What the user service declares for gateways.

use axum::Router;
use catena_app::{
    Outbound, StartError,
    auth::Operation,
    balanced_transport,
    module::{Context, rest::Routes},
};
use http::Method;

use super::{
    UserClient, get_user,
    table::{CHANGE_USER, CREATE_USER, DELETE_USER, GET_USER, LIST_USERS, READ_USER, REPLACE_USER},
    users,
};
use crate::user::{LocalUsers, NAME};

pub(in crate::user) static ROUTES: Routes = Routes {
    tag: "users",
    table: &[
        &GET_USER,
        &CREATE_USER,
        &LIST_USERS,
        &READ_USER,
        &REPLACE_USER,
        &CHANGE_USER,
        &DELETE_USER,
    ],
    operations,
    handlers,
};

/// The handlers of all routes.
pub fn router(client: UserClient) -> Router {
    Router::new()
        .route(GET_USER.path, GET_USER.to(get_user::get_user))
        .route(CREATE_USER.path, CREATE_USER.to(users::create))
        .route(LIST_USERS.path, LIST_USERS.to(users::list))
        .route(READ_USER.path, READ_USER.to(users::get))
        .route(REPLACE_USER.path, REPLACE_USER.to(users::update))
        .route(CHANGE_USER.path, CHANGE_USER.to(users::patch))
        .route(DELETE_USER.path, DELETE_USER.to(users::delete))
        .with_state(client)
}

/// Calls the user service of the gateway's process, or else its instances in the registry.
fn handlers(context: &Context<'_>, outbound: &Outbound) -> Result<Router, StartError> {
    if let Ok(local) = context.argument::<LocalUsers>() {
        return Ok(router(UserClient::new(local.with_outbound(outbound))));
    }
    let channel = context.app().built_in_channel(NAME)?;
    Ok(router(UserClient::remote(balanced_transport(
        channel, outbound,
    ))))
}

pub(in crate::user) fn operations() -> Vec<Operation> {
    let operation = |name: &str, method, path: &str| {
        Operation::new(
            &format!("catena.user.v1.Users/{name}"),
            vec![(method, path.to_owned())],
        )
    };
    // It returns no email address, so any token may call it.
    let short_get = Operation::new(
        "example.UserService/GetUser",
        vec![(Method::GET, "/user/{}".to_owned())],
    );

    vec![
        operation("Get", Method::GET, "/users/{}")
            .managed()
            .and(short_get),
        operation("Create", Method::POST, "/users"),
        operation("List", Method::GET, "/users").managed(),
        operation("Update", Method::PUT, "/users/{}").managed(),
        operation("Patch", Method::PATCH, "/users/{}").managed(),
        operation("Delete", Method::DELETE, "/users/{}").managed(),
    ]
}
