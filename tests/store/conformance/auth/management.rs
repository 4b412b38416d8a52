//! Managing users and roles, and enabling authentication.

use anyhow::{Result, ensure};
use catena_api::{
    errors,
    etcd::{
        authpb::{UserAddOptions, permission::Type},
        etcdserverpb::{self as pb, AuthDisableRequest, AuthStatusRequest, AuthenticateRequest},
    },
};

use super::fixture::{SIMPLE, User, call, permission};
use crate::session::{Case, Session, case, ensure_error};

pub(crate) const CASES: &[Case] = &[
    case!(status_is_disabled),
    case!(disabling_succeeds),
    case!(authentication_is_rejected),
    case!(users_and_roles_are_checked_and_sorted)
        .members(1)
        .fresh(SIMPLE),
    case!(root_is_required_and_protected)
        .members(1)
        .fresh(SIMPLE),
];

async fn status_is_disabled(s: &Session<'_>) -> Result<()> {
    let response = s
        .client
        .auth()
        .auth_status(AuthStatusRequest {})
        .await?
        .into_inner();
    ensure!(!response.enabled && response.header.is_some() && response.auth_revision == 1);
    Ok(())
}

async fn disabling_succeeds(s: &Session<'_>) -> Result<()> {
    let response = s
        .client
        .auth()
        .auth_disable(AuthDisableRequest {})
        .await?
        .into_inner();
    ensure!(response.header.is_some());
    Ok(())
}

async fn authentication_is_rejected(s: &Session<'_>) -> Result<()> {
    let request = AuthenticateRequest {
        name: "root".into(),
        password: "x".into(),
    };
    ensure_error(
        s.client.auth().authenticate(request).await,
        errors::AUTH_NOT_ENABLED,
    )
}

async fn users_and_roles_are_checked_and_sorted(s: &Session<'_>) -> Result<()> {
    let u = User::anonymous(&s.client);
    let add_user = async |name: &str, password: String| call!(u, auth.user_add { name: name.into(), password: password } as pb::AuthUserAddRequest);
    let add_role =
        async |name: &str| call!(u, auth.role_add { name: name.into() } as pb::AuthRoleAddRequest);
    let grant_role = async |user: &str, role: &str| call!(u, auth.user_grant_role { user: user.into(), role: role.into() } as pb::AuthUserGrantRoleRequest);
    let grant = async |name: &str, perm| call!(u, auth.role_grant_permission { name: name.into(), perm: perm } as pb::AuthRoleGrantPermissionRequest);
    let roles =
        async |name: &str| call!(u, auth.user_get { name: name.into() } as pb::AuthUserGetRequest);
    let permissions =
        async |role: &str| call!(u, auth.role_get { role: role.into() } as pb::AuthRoleGetRequest);

    add_user("bob", "x".repeat(72)).await?;
    add_user("alice", String::new()).await?;
    ensure_error(add_user("bob", String::new()).await, errors::USER_EXISTS)?;
    ensure_error(add_user("", String::new()).await, errors::USER_EMPTY)?;
    ensure_error(
        add_user("carol", "x".repeat(73)).await,
        errors::PASSWORD_TOO_LONG,
    )?;
    ensure!(call!(u, auth.user_list(pb::AuthUserListRequest {}))?.users == ["alice", "bob"]);

    add_role("viewer").await?;
    add_role("app").await?;
    ensure_error(add_role("app").await, errors::ROLE_EXISTS)?;
    ensure_error(add_role("").await, errors::ROLE_EMPTY)?;
    ensure!(call!(u, auth.role_list(pb::AuthRoleListRequest {}))?.roles == ["app", "viewer"]);

    ensure_error(grant_role("carol", "none").await, errors::USER_NOT_FOUND)?;
    ensure_error(grant_role("bob", "none").await, errors::ROLE_NOT_FOUND)?;
    for role in ["viewer", "root", "app", "app"] {
        grant_role("bob", role).await?;
    }
    ensure!(roles("bob").await?.roles == ["app", "root", "viewer"]);
    ensure_error(roles("carol").await, errors::USER_NOT_FOUND)?;
    let revoked = call!(u, auth.user_revoke_role { name: "alice".into(), role: "app".into() } as pb::AuthUserRevokeRoleRequest);
    ensure_error(revoked, errors::ROLE_NOT_GRANTED)?;

    ensure_error(grant("none", None).await, errors::PERMISSION_NOT_GIVEN)?;
    for (key, end) in [("", "b"), ("b", "b"), ("b", "a")] {
        let invalid = Some(permission(Type::Read, key, end));
        ensure_error(
            grant("none", invalid).await,
            errors::INVALID_AUTH_MANAGEMENT,
        )?;
    }
    let (first, second) = (
        permission(Type::Write, "a", "c"),
        permission(Type::Read, "m", "\0"),
    );
    ensure_error(
        grant("none", Some(first.clone())).await,
        errors::ROLE_NOT_FOUND,
    )?;
    for granted in [&second, &permission(Type::Read, "a", "c"), &first] {
        grant("app", Some(granted.clone())).await?;
    }
    ensure!(permissions("app").await?.perm == [first, second]);
    ensure_error(permissions("root").await, errors::ROLE_NOT_FOUND)?;
    let revoked = call!(u, auth.role_revoke_permission { role: "app".into(), key: "a".into() } as pb::AuthRoleRevokePermissionRequest);
    ensure_error(revoked, errors::PERMISSION_NOT_GRANTED)?;

    call!(u, auth.role_delete { role: "app".into() } as pb::AuthRoleDeleteRequest)?;
    ensure!(roles("bob").await?.roles == ["root", "viewer"]);
    let status = call!(u, auth.auth_status(AuthStatusRequest {}))?;
    ensure!(
        status.auth_revision == 12 && s.client.revision().await? == 1,
        "{status:?}"
    );
    Ok(())
}

async fn root_is_required_and_protected(s: &Session<'_>) -> Result<()> {
    let u = User::anonymous(&s.client);
    let enable = async || call!(u, auth.auth_enable(pb::AuthEnableRequest {}));
    ensure_error(enable().await, errors::ROOT_USER_MISSING)?;
    call!(u, auth.user_add { name: "root".into() } as pb::AuthUserAddRequest)?;
    ensure_error(enable().await, errors::ROOT_ROLE_MISSING)?;
    call!(u, auth.user_delete { name: "root".into() } as pb::AuthUserDeleteRequest)?;
    let options = Some(UserAddOptions { no_password: true });
    call!(u, auth.user_add { name: "machine".into(), options: options } as pb::AuthUserAddRequest)?;
    let root = u.enable().await?;

    ensure_error(
        u.login_with("root", "wrong").await.map(drop),
        errors::AUTH_FAILED,
    )?;
    ensure_error(u.login("stranger").await.map(drop), errors::AUTH_FAILED)?;
    ensure_error(u.login("machine").await.map(drop), errors::NO_PASSWORD_USER)?;
    let name = || "root".to_owned();
    for refused in [
        call!(root, auth.user_delete { name: name() } as pb::AuthUserDeleteRequest).map(drop),
        call!(root, auth.role_delete { role: name() } as pb::AuthRoleDeleteRequest).map(drop),
        call!(root, auth.user_revoke_role { name: name(), role: name() } as pb::AuthUserRevokeRoleRequest).map(drop),
    ] {
        ensure_error(refused, errors::INVALID_AUTH_MANAGEMENT)?;
    }
    let role = call!(root, auth.role_get { role: name() } as pb::AuthRoleGetRequest)?;
    ensure!(role.perm == [permission(Type::Readwrite, "", "\0")]);

    let status = async || {
        call!(u, auth.auth_status(AuthStatusRequest {}))
            .map(|status| (status.enabled, status.auth_revision))
    };
    ensure!(status().await? == (true, 7));
    call!(root, auth.auth_disable(AuthDisableRequest {}))?;
    ensure!(status().await? == (false, 8));
    root.put("tokens are ignored").await?;
    enable().await?;
    ensure_error(root.put("k").await, errors::INVALID_AUTH_TOKEN)
}
