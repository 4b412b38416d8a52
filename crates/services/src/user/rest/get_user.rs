//! `GET /user/{id}`: calls `example.UserService/GetUser`.

use axum::extract::State;
use catena_api::example::UserRequest;
use catena_middleware::{Success, error::Result, extract::Param};
use serde::Serialize;
use tonic::Request;

use super::UserClient;

#[derive(Serialize)]
pub(super) struct UserResponse {
    id: i64,
    name: String,
    age: i32,
}

/// The service validates the parameter, so that REST and gRPC have the same rules.
pub(super) async fn get_user(
    State(client): State<UserClient>,
    Param(user_id): Param,
) -> Result<Success<UserResponse>> {
    let response = client
        .example
        .get_user(Request::new(UserRequest { user_id }))
        .await?;
    let user = response.into_inner();
    Ok(Success::new(UserResponse {
        id: user.id,
        name: user.name,
        age: user.age,
    }))
}
