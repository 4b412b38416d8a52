//! The user service for callers in the same process.

use catena_api::{
    example::{UserRequest, UserResponse, user_service_server::UserService},
    user::{
        CreateUserRequest, DeleteUserRequest, DeleteUserResponse, GetUserRequest, ListUsersRequest,
        ListUsersResponse, PatchUserRequest, UpdateUserRequest, User, users_server::Users,
    },
};
use catena_middleware::{LocalCalls, Outbound};
use tonic::Request;

use super::{UserStore, grpc::RpcResult};

/// Calls the handlers of the user service directly. Each call has its own span and metrics, and
/// ends before its caller's deadline.
#[derive(Clone)]
pub struct LocalUsers {
    pub(super) store: UserStore,
    pub(super) calls: LocalCalls,
}

impl LocalUsers {
    /// The same service, for a caller with another time limit.
    pub(super) fn with_outbound(self, outbound: &Outbound) -> Self {
        Self {
            calls: self.calls.with_outbound(outbound.clone()),
            ..self
        }
    }
}

#[tonic::async_trait]
impl UserService for LocalUsers {
    async fn get_user(&self, request: Request<UserRequest>) -> RpcResult<UserResponse> {
        let call = self.store.get_user(request);
        self.calls.call("example.UserService/GetUser", call).await
    }
}

#[tonic::async_trait]
impl Users for LocalUsers {
    async fn create(&self, request: Request<CreateUserRequest>) -> RpcResult<User> {
        let call = Users::create(&self.store, request);
        self.calls.call("catena.user.v1.Users/Create", call).await
    }

    async fn get(&self, request: Request<GetUserRequest>) -> RpcResult<User> {
        let call = Users::get(&self.store, request);
        self.calls.call("catena.user.v1.Users/Get", call).await
    }

    async fn list(&self, request: Request<ListUsersRequest>) -> RpcResult<ListUsersResponse> {
        let call = Users::list(&self.store, request);
        self.calls.call("catena.user.v1.Users/List", call).await
    }

    async fn update(&self, request: Request<UpdateUserRequest>) -> RpcResult<User> {
        let call = Users::update(&self.store, request);
        self.calls.call("catena.user.v1.Users/Update", call).await
    }

    async fn patch(&self, request: Request<PatchUserRequest>) -> RpcResult<User> {
        let call = Users::patch(&self.store, request);
        self.calls.call("catena.user.v1.Users/Patch", call).await
    }

    async fn delete(&self, request: Request<DeleteUserRequest>) -> RpcResult<DeleteUserResponse> {
        let call = Users::delete(&self.store, request);
        self.calls.call("catena.user.v1.Users/Delete", call).await
    }
}
