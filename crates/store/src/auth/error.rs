//! Errors of access control.

/// Why an operation is not permitted, or users and roles cannot be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The request has no user, or a new user has no name.
    #[error("user name is empty")]
    UserEmpty,
    /// A new role has no name.
    #[error("role name is empty")]
    RoleEmpty,
    /// The name of a new user or role is too long.
    #[error("user or role name is too long")]
    NameTooLong,
    /// The user lacks a right that the operation needs.
    #[error("permission denied")]
    PermissionDenied,
    /// The token is unknown or has expired, or its user was deleted or has a new password.
    #[error("invalid auth token")]
    InvalidToken,
    /// Users or roles have changed since the token was signed.
    #[error("revision of auth store is old")]
    OldRevision,
    /// The user of a login does not exist, or the password is wrong.
    #[error("authentication failed, invalid user ID or password")]
    Failed,
    /// A login of a user who has no password.
    #[error("password was given for no password user")]
    NoPassword,
    /// A login while authentication is disabled.
    #[error("authentication is not enabled")]
    NotEnabled,
    /// Authentication cannot be enabled without the user `root`.
    #[error("root user does not exist")]
    RootUserMissing,
    /// Authentication cannot be enabled unless the user `root` has the role `root`.
    #[error("root user does not have root role")]
    RootRoleMissing,
    /// There is a user with this name already.
    #[error("user name already exists")]
    UserExists,
    /// There is no user with this name.
    #[error("user name not found")]
    UserNotFound,
    /// There is a role with this name already.
    #[error("role name already exists")]
    RoleExists,
    /// There is no role with this name.
    #[error("role name not found")]
    RoleNotFound,
    /// The user does not hold the role to revoke.
    #[error("role is not granted to the user")]
    RoleNotGranted,
    /// The role does not have the permission to revoke.
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    /// The change would lock `root` out, or grants an invalid permission.
    #[error("invalid auth management")]
    InvalidManagement,
}
