//! The reasons for which requests are refused. The details are only logged.

use catena_middleware::{Error, Reason, reasons};

/// Authentication is required, but this process lacks valid settings or the list of revoked tokens.
pub static AUTH_NOT_READY: Reason = Reason::new(
    503,
    "AUTH_NOT_READY",
    "认证配置或令牌吊销列表尚未加载",
    "the settings for authentication, or the revoked tokens, are not loaded yet",
);

/// A handler needs the sender of the request, but its program does not check tokens.
pub static AUTH_NOT_CONFIGURED: Reason = Reason::new(
    500,
    "AUTH_NOT_CONFIGURED",
    "此服务需要调用方的身份，但未启用认证：请使用 --auth 启动",
    "this service needs the identity of the caller, but does not check tokens: start it with --auth",
);

/// The request has no token.
pub static TOKEN_MISSING: Reason = Reason::new(
    401,
    "TOKEN_MISSING",
    "缺少令牌",
    "a token is required: Authorization: Bearer TOKEN",
);

/// The token is not accepted.
pub static TOKEN_INVALID: Reason =
    Reason::new(401, "TOKEN_INVALID", "令牌无效", "the token is invalid");

/// The token was valid, but has expired.
pub static TOKEN_EXPIRED: Reason =
    Reason::new(401, "TOKEN_EXPIRED", "令牌已过期", "the token has expired");

/// The token is valid, but does not permit this request.
pub static SCOPE_MISSING: Reason = Reason::new(
    403,
    "SCOPE_MISSING",
    "令牌没有所需的权限",
    "the token does not have the required scope",
);

/// The name or the password is wrong. The response does not say which.
pub static LOGIN_FAILED: Reason = Reason::new(
    401,
    "LOGIN_FAILED",
    "用户名或密码错误",
    "wrong name or password",
);

/// Too many attempts with the same name from the same address.
pub static TOO_MANY_LOGINS: Reason = Reason::new(
    429,
    "TOO_MANY_LOGINS",
    "登录过于频繁",
    "too many login attempts",
);

/// The error for a client if the store fails.
pub(crate) fn store_error(error: catena_client::Error) -> Error {
    Error::of(&reasons::UNAVAILABLE).with_source(error)
}
