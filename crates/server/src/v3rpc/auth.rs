//! Service `etcdserverpb.Auth`.
//!
//! [`rpc_table`](super::grpc::rpc_table) refuses callers who are not administrators before a
//! handler runs, so they cannot make a member hash passwords. The store checks each change again
//! when it applies it.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use catena_api::{
    errors,
    etcd::etcdserverpb::{self as pb, auth_server::Auth},
};
use catena_store::{AuthChange, AuthState, Operation};
use tonic::{Request, Response, Status};

use crate::{auth::Caller, error::to_status, migration, server::Server};

type Answer<T> = Result<Response<T>, Status>;
type Header = Option<pb::ResponseHeader>;

/// Handlers of the service.
#[derive(Clone)]
pub(crate) struct AuthService(pub(crate) Arc<Server>);

impl AuthService {
    fn header(&self) -> Header {
        Some(self.0.header(self.0.reader.revision()))
    }

    /// A linearizable read of users and roles.
    async fn read(
        &self,
        caller: &Caller,
        operation: Operation<'_>,
    ) -> Result<Arc<AuthState>, Status> {
        let Self(server) = self;
        server.ensure_linearizable().await?;
        let auth = server.reader.auth();
        server.authorize(caller, operation).await?;
        Ok(auth)
    }

    /// Makes a change, and logs it with the user who made it.
    async fn change(&self, caller: &Caller, change: AuthChange) -> Result<Header, Status> {
        let Self(server) = self;
        // The other cluster of a move would lack the change.
        if migration::is_in_progress(&server.reader) {
            return Err(errors::CORRUPT.into());
        }
        let identity = server.identify(caller).unwrap_or_default();
        let header = server.change_auth(caller, change.clone()).await?;
        log_change(&change, identity.user());
        Ok(Some(header))
    }

    /// The hash of a new password. A client may send it in base64 instead of the password.
    async fn password_hash(
        &self,
        caller: &Caller,
        password: String,
        hashed: &str,
    ) -> Result<Bytes, Status> {
        if !password.is_empty() || hashed.is_empty() {
            return self.0.hash_password(caller, password).await;
        }
        let hash = BASE64_STANDARD.decode(hashed).map(Bytes::from);
        hash.map_err(|_| Status::invalid_argument("etcdserver: hashedPassword is not base64"))
    }
}

/// Logs a change with etcd's message. A password hash is never logged.
fn log_change(change: &AuthChange, by: Option<&str>) {
    use AuthChange::*;

    let (message, user, role) = match change {
        Enable => ("enabled authentication", None, None),
        Disable => ("disabled authentication", None, None),
        IssueToken { .. } => return,
        AddUser { user, .. } => ("added a user", Some(user), None),
        DeleteUser { user } => ("deleted a user", Some(user), None),
        ChangePassword { user, .. } => ("changed a password of a user", Some(user), None),
        GrantRole { user, role } => ("granted a role to a user", Some(user), Some(role)),
        RevokeRole { user, role } => ("revoked a role from a user", Some(user), Some(role)),
        AddRole { role } => ("created a role", None, Some(role)),
        DeleteRole { role } => ("deleted a role", None, Some(role)),
        GrantPermission { role, .. } => {
            ("granted/updated a permission to a user", None, Some(role))
        }
        RevokePermission { role, .. } => ("revoked a permission on range", None, Some(role)),
    };

    tracing::info!(
        user_name = user,
        role_name = role,
        requested_by = by,
        "{message}"
    );
}

#[tonic::async_trait]
impl Auth for AuthService {
    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Answer<pb::AuthEnableResponse> {
        let header = self
            .change(&Caller::of(&request), AuthChange::Enable)
            .await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Answer<pb::AuthDisableResponse> {
        let caller = Caller::of(&request);
        // If there is nothing to do, no command is needed that older members cannot decode.
        let header = match self
            .read(&caller, Operation::Administer)
            .await?
            .is_enabled()
        {
            true => self.change(&caller, AuthChange::Disable).await?,
            false => self.header(),
        };
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> Answer<pb::AuthStatusResponse> {
        let auth = self.read(&Caller::of(&request), Operation::Public).await?;
        Ok(Response::new(pb::AuthStatusResponse {
            header: self.header(),
            enabled: auth.is_enabled(),
            auth_revision: auth.revision(),
        }))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Answer<pb::AuthenticateResponse> {
        let (caller, pb::AuthenticateRequest { name, password }) = Caller::split(request);
        let login = self.0.login(&caller, &name, password).await;
        let token = login.inspect_err(|error| self.0.audit_failed_login(&caller, &name, error))?;
        let header = self.header();
        Ok(Response::new(pb::AuthenticateResponse { header, token }))
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Answer<pb::AuthUserAddResponse> {
        let (caller, add) = Caller::split(request);
        let password_hash = match add.options.is_some_and(|options| options.no_password) {
            true => None,
            false => Some(
                self.password_hash(&caller, add.password, &add.hashed_password)
                    .await?,
            ),
        };
        let change = AuthChange::AddUser {
            user: add.name,
            password_hash,
        };
        let header = self.change(&caller, change).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Answer<pb::AuthUserGetResponse> {
        let (caller, pb::AuthUserGetRequest { name }) = Caller::split(request);
        let auth = self.read(&caller, Operation::GetUser(&name)).await?;
        let (header, roles) = (self.header(), auth.roles_of(&name).map_err(to_status)?);
        Ok(Response::new(pb::AuthUserGetResponse { header, roles }))
    }

    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Answer<pb::AuthUserListResponse> {
        let auth = self
            .read(&Caller::of(&request), Operation::Administer)
            .await?;
        let (header, users) = (self.header(), auth.user_names());
        Ok(Response::new(pb::AuthUserListResponse { header, users }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Answer<pb::AuthUserDeleteResponse> {
        let (caller, pb::AuthUserDeleteRequest { name: user }) = Caller::split(request);
        let header = self
            .change(&caller, AuthChange::DeleteUser { user })
            .await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Answer<pb::AuthUserChangePasswordResponse> {
        let (caller, new) = Caller::split(request);
        // As in etcd, no password matches after a change to the empty one.
        let password_hash = match new.password.is_empty() && new.hashed_password.is_empty() {
            true => Bytes::new(),
            false => {
                self.password_hash(&caller, new.password, &new.hashed_password)
                    .await?
            }
        };

        let change = AuthChange::ChangePassword {
            user: new.name,
            password_hash,
        };
        let header = self.change(&caller, change).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Answer<pb::AuthUserGrantRoleResponse> {
        let (caller, pb::AuthUserGrantRoleRequest { user, role }) = Caller::split(request);
        let header = self
            .change(&caller, AuthChange::GrantRole { user, role })
            .await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Answer<pb::AuthUserRevokeRoleResponse> {
        let (caller, pb::AuthUserRevokeRoleRequest { name: user, role }) = Caller::split(request);
        let header = self
            .change(&caller, AuthChange::RevokeRole { user, role })
            .await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> Answer<pb::AuthRoleAddResponse> {
        let (caller, pb::AuthRoleAddRequest { name: role }) = Caller::split(request);
        let header = self.change(&caller, AuthChange::AddRole { role }).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Answer<pb::AuthRoleGetResponse> {
        let (caller, pb::AuthRoleGetRequest { role }) = Caller::split(request);
        let auth = self.read(&caller, Operation::GetRole(&role)).await?;
        let (header, perm) = (
            self.header(),
            auth.permissions_of(&role).map_err(to_status)?,
        );
        Ok(Response::new(pb::AuthRoleGetResponse { header, perm }))
    }

    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Answer<pb::AuthRoleListResponse> {
        let auth = self
            .read(&Caller::of(&request), Operation::Administer)
            .await?;
        let (header, roles) = (self.header(), auth.role_names());
        Ok(Response::new(pb::AuthRoleListResponse { header, roles }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Answer<pb::AuthRoleDeleteResponse> {
        let (caller, pb::AuthRoleDeleteRequest { role }) = Caller::split(request);
        let header = self
            .change(&caller, AuthChange::DeleteRole { role })
            .await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Answer<pb::AuthRoleGrantPermissionResponse> {
        let (caller, grant) = Caller::split(request);
        let permission = grant.perm.ok_or(errors::PERMISSION_NOT_GIVEN)?;
        let change = AuthChange::GrantPermission {
            role: grant.name,
            perm_type: permission.perm_type,
            key: permission.key,
            range_end: permission.range_end,
        };
        let header = self.change(&caller, change).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse {
            header,
        }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Answer<pb::AuthRoleRevokePermissionResponse> {
        let (caller, revoke) = Caller::split(request);
        let change = AuthChange::RevokePermission {
            role: revoke.role,
            key: revoke.key,
            range_end: revoke.range_end,
        };
        let header = self.change(&caller, change).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse {
            header,
        }))
    }
}
