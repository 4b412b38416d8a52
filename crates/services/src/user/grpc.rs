//! The gRPC interfaces of the user service.

use catena_api::{
    example::{UserRequest, UserResponse, user_service_server::UserService},
    user::{
        CreateUserRequest, DeleteUserRequest, DeleteUserResponse, GetUserRequest, ListUsersRequest,
        ListUsersResponse, PatchUserRequest, UpdateUserRequest, User as Message,
        users_server::Users,
    },
};
use catena_app::Identity;
use catena_middleware::{
    Error, Language,
    validate::{Checker, Violation, fields, parse_id},
};
use tonic::{Request, Response, Status};

use super::{IdempotencyKey, User, UserFields, UserPatch, UserStore};
use crate::chain::{idempotency_key, split};

/// The result of a gRPC method.
pub(super) type RpcResult<T> = Result<Response<T>, Status>;

impl From<User> for Message {
    fn from(user: User) -> Self {
        Self {
            id: user.id,
            name: user.name,
            email: user.email,
            age: user.age,
        }
    }
}

/// `catena.user.v1.Users`.
#[tonic::async_trait]
impl Users for UserStore {
    async fn create(&self, request: Request<CreateUserRequest>) -> RpcResult<Message> {
        let (call, CreateUserRequest { name, email, age }) = split(request);
        let mut checker = Checker::new();
        let key = idempotency_key(&mut checker, &call, false);
        checker.finish()?;

        let fields = UserFields { name, email, age };
        let caller = call.extensions().get().map_or("", Identity::user_id);
        let key = key.as_deref().map(|key| IdempotencyKey { caller, key });
        let user = UserStore::create(self, fields, key).await?;
        Ok(Response::new(user.into()))
    }

    async fn get(&self, request: Request<GetUserRequest>) -> RpcResult<Message> {
        let user = UserStore::get(self, request.into_inner().id).await?;
        Ok(Response::new(user.into()))
    }

    async fn list(&self, request: Request<ListUsersRequest>) -> RpcResult<ListUsersResponse> {
        let ListUsersRequest { limit, cursor } = request.into_inner();
        let (users, next_cursor) = UserStore::list(self, limit.map(i64::from), &cursor).await?;
        let users = users.into_iter().map(Into::into).collect();
        Ok(Response::new(ListUsersResponse { users, next_cursor }))
    }

    async fn update(&self, request: Request<UpdateUserRequest>) -> RpcResult<Message> {
        let UpdateUserRequest {
            id,
            name,
            email,
            age,
        } = request.into_inner();
        let user = UserStore::update(self, id, UserFields { name, email, age }).await?;
        Ok(Response::new(user.into()))
    }

    async fn patch(&self, request: Request<PatchUserRequest>) -> RpcResult<Message> {
        let request = request.into_inner();
        let age = match (request.age, request.clear_age) {
            (Some(_), true) => {
                let message = Language::current().pick(
                    "年龄不能同时设置和清除",
                    "age must not be both set and cleared",
                );
                let violation = Violation::new("age", "conflict", message);
                return Err(Error::invalid(vec![violation]).into());
            }
            (age, false) => age.map(Some),
            (None, true) => Some(None),
        };

        let patch = UserPatch {
            name: request.name,
            email: request.email,
            age,
        };
        let user = UserStore::patch(self, request.id, patch).await?;
        Ok(Response::new(user.into()))
    }

    async fn delete(&self, request: Request<DeleteUserRequest>) -> RpcResult<DeleteUserResponse> {
        UserStore::delete(self, request.into_inner().id).await?;
        Ok(Response::new(DeleteUserResponse {}))
    }
}

/// `example.UserService`.
#[tonic::async_trait]
impl UserService for UserStore {
    async fn get_user(&self, request: Request<UserRequest>) -> RpcResult<UserResponse> {
        let text = request.into_inner().user_id;
        let mut checker = Checker::new();
        checker.text(&fields::USER_ID, Some(&text));
        checker.finish()?;
        let user = UserStore::get(self, parse_id(&text)?).await?;
        Ok(Response::new(UserResponse {
            name: user.name,
            age: user.age.unwrap_or_default(),
            id: user.id,
        }))
    }
}
