//! [`UserClient`]: the user service, as handlers call it.

use std::sync::Arc;

use catena_api::{
    example::{
        UserRequest, UserResponse, user_service_client::UserServiceClient,
        user_service_server::UserService,
    },
    user::{
        CreateUserRequest, DeleteUserRequest, DeleteUserResponse, GetUserRequest, ListUsersRequest,
        ListUsersResponse, PatchUserRequest, UpdateUserRequest, User, users_client::UsersClient,
        users_server::Users,
    },
};
use catena_middleware::Transport;
use tonic::{Request, Response, Status};

type RpcResult<T> = Result<Response<T>, Status>;

/// A client of the user service, which is in this process or in another.
#[derive(Clone)]
pub struct UserClient {
    /// `example.UserService`.
    pub(super) example: Arc<dyn UserService>,
    /// `catena.user.v1.Users`.
    pub(super) users: Arc<dyn Users>,
}

impl UserClient {
    /// A client of a service in this process. Calls are direct method calls, without a socket or
    /// serialization.
    pub fn new(service: impl UserService + Users) -> Self {
        let service = Arc::new(service);
        Self {
            example: service.clone(),
            users: service,
        }
    }

    /// A client of a service in another process.
    pub fn remote(transport: Transport) -> Self {
        Self::new(RemoteClient(transport))
    }
}

/// Implements the server interfaces with the generated clients.
struct RemoteClient(Transport);

impl RemoteClient {
    fn example(&self) -> UserServiceClient<Transport> {
        UserServiceClient::new(self.0.clone())
    }

    fn users(&self) -> UsersClient<Transport> {
        UsersClient::new(self.0.clone())
    }
}

#[tonic::async_trait]
impl UserService for RemoteClient {
    async fn get_user(&self, request: Request<UserRequest>) -> RpcResult<UserResponse> {
        self.example().get_user(request).await
    }
}

#[tonic::async_trait]
impl Users for RemoteClient {
    async fn create(&self, request: Request<CreateUserRequest>) -> RpcResult<User> {
        self.users().create(request).await
    }

    async fn get(&self, request: Request<GetUserRequest>) -> RpcResult<User> {
        self.users().get(request).await
    }

    async fn list(&self, request: Request<ListUsersRequest>) -> RpcResult<ListUsersResponse> {
        self.users().list(request).await
    }

    async fn update(&self, request: Request<UpdateUserRequest>) -> RpcResult<User> {
        self.users().update(request).await
    }

    async fn patch(&self, request: Request<PatchUserRequest>) -> RpcResult<User> {
        self.users().patch(request).await
    }

    async fn delete(&self, request: Request<DeleteUserRequest>) -> RpcResult<DeleteUserResponse> {
        self.users().delete(request).await
    }
}
