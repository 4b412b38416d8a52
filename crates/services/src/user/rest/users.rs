//! `/users`: the REST interface of the user service.

use axum::{Extension, extract::State};
use catena_api::user::{
    CreateUserRequest, DeleteUserRequest, GetUserRequest, ListUsersRequest, PatchUserRequest,
    UpdateUserRequest, User,
};
use catena_app::Identity;
use catena_middleware::{
    Success,
    error::{Error, Result},
    extract::{Json, Param, Query},
    headers::IDEMPOTENCY_KEY,
    protocol::Repeatable,
    validate::{fields, parse_id},
};
use http::{HeaderMap, StatusCode};
use serde::Serialize;
use tonic::Request;

use super::UserClient;

/// A user in responses. A missing age is `null`, since 0 is a valid age. A missing email address is
/// empty, so that the field is always a string.
#[derive(Debug, Serialize)]
pub(super) struct UserBody {
    id: i64,
    name: String,
    email: String,
    age: Option<i32>,
}

impl From<User> for UserBody {
    fn from(user: User) -> Self {
        Self {
            id: user.id,
            name: user.name,
            email: user.email,
            age: user.age,
        }
    }
}

/// `POST /users`: creates a user.
pub(super) async fn create(
    State(client): State<UserClient>,
    caller: Option<Extension<Identity>>,
    headers: HeaderMap,
    Json(body): Json,
) -> Result<Success<UserBody>> {
    let mut body = body.fields()?;
    let request = CreateUserRequest {
        name: body.text(&fields::NAME),
        email: body.optional_text(&fields::EMAIL),
        age: body.integer(&fields::age(0)),
    };
    body.finish()?;

    let mut request = Request::new(request);
    // A service in another process finds the caller in the token.
    if let Some(Extension(caller)) = caller {
        request.extensions_mut().insert(caller);
    }
    if let Some(key) = headers.get(IDEMPOTENCY_KEY) {
        let key = key.as_bytes().try_into().map_err(Error::internal)?;
        request.metadata_mut().insert(IDEMPOTENCY_KEY, key);
        // The service stores the key together with the user.
        request.extensions_mut().insert(Repeatable);
    }
    let user = client.users.create(request).await?.into_inner();
    Ok(Success::created(format!("/users/{}", user.id), user.into()))
}

#[derive(Serialize)]
pub(super) struct Page {
    users: Vec<UserBody>,
    next_cursor: Option<String>,
}

/// `GET /users?limit=&cursor=`: a page of users, and the cursor of the next page.
pub(super) async fn list(
    State(client): State<UserClient>,
    mut query: Query,
) -> Result<Success<Page>> {
    let limit = query.integer(&fields::LIMIT);
    let cursor = query.text("cursor").unwrap_or_default();
    query.finish()?;
    // A limit that satisfies its rule fits.
    let limit = limit.and_then(|limit| i32::try_from(limit).ok());
    let request = ListUsersRequest { limit, cursor };
    let response = client.users.list(Request::new(request)).await?.into_inner();
    Ok(Success::new(Page {
        users: response.users.into_iter().map(Into::into).collect(),
        next_cursor: Some(response.next_cursor).filter(|cursor| !cursor.is_empty()),
    }))
}

/// `GET /users/{id}`.
pub(super) async fn get(
    State(client): State<UserClient>,
    Param(id): Param,
) -> Result<Success<UserBody>> {
    let request = GetUserRequest { id: parse_id(&id)? };
    let user = client.users.get(Request::new(request)).await?.into_inner();
    Ok(Success::new(user.into()))
}

/// `PUT /users/{id}`: replaces all fields of a user.
pub(super) async fn update(
    State(client): State<UserClient>,
    Param(id): Param,
    Json(body): Json,
) -> Result<Success<UserBody>> {
    let id = parse_id(&id)?;
    let mut body = body.fields()?;
    let request = UpdateUserRequest {
        id,
        name: body.text(&fields::NAME),
        email: body.optional_text(&fields::EMAIL),
        age: body.integer(&fields::age(0)),
    };

    body.finish()?;
    let user = client
        .users
        .update(Request::new(request))
        .await?
        .into_inner();
    Ok(Success::new(user.into()))
}

/// `PATCH /users/{id}`: changes the given fields. `null` removes the age or the email address.
pub(super) async fn patch(
    State(client): State<UserClient>,
    Param(id): Param,
    Json(body): Json,
) -> Result<Success<UserBody>> {
    let id = parse_id(&id)?;
    let mut body = body.fields()?;
    let request = PatchUserRequest {
        id,
        clear_age: body.is_null("age"),
        name: body.changed_text(&fields::NAME),
        email: body.optional_text(&fields::EMAIL),
        age: body.integer(&fields::age(0)),
    };

    body.finish()?;
    let user = client
        .users
        .patch(Request::new(request))
        .await?
        .into_inner();
    Ok(Success::new(user.into()))
}

/// `DELETE /users/{id}`.
pub(super) async fn delete(
    State(client): State<UserClient>,
    Param(id): Param,
) -> Result<StatusCode> {
    let request = DeleteUserRequest { id: parse_id(&id)? };
    client.users.delete(Request::new(request)).await?;
    Ok(StatusCode::NO_CONTENT)
}
