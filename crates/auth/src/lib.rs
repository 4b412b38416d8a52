//! Authentication of requests with JSON Web Tokens (JWT).
//!
//! | you want to know | look at |
//! |---|---|
//! | which tokens are accepted | [`AuthSettings`], and `token/verify.rs` for the checks |
//! | how a service verifies tokens without the private key | [`AuthSettings::public_file`] |
//! | who may call which path | [`AccessRules`] |
//! | who sent the current request | [`Identity`] |
//! | how clients log in | [`Authenticator::log_in`], [`Accounts`] |
//! | how a request runs after its client has gone | [`SavedIdentity`] |
//! | how a token is revoked | [`revoke`], and `revocation/mod.rs` for the mechanism |
//! | how a change of an account revokes its tokens | `revocation/subject.rs` |
//! | which access a restore brings back | `revival.rs` |
//! | how a revocation ends open streams | `revocation/revocable_response.rs` |
//!
//! ```text
//!   request ──► rule for the path ──► token ──► signature, claims ──► revoked? ──► scope ──► handler
//!                     │ public                  (at most once a minute for a token)              ▲
//!                     └──────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! [`Authenticator`] is the middleware. It protects HTTP and gRPC alike, and works with axum
//! routers and tonic services. Until it has valid settings, all requests that need a token get
//! status 503.
//!
//! No log, error or `Debug` output contains a token, a password or a key.

mod access;
mod all_claims;
mod authenticator;
mod clock;
mod excerpt;
mod identity;
mod key;
mod login;
mod middleware;
mod program_tokens;
mod reasons;
mod remote_keys;
mod requirement;
mod revival;
mod revocation;
mod saved_identity;
mod settings;
mod shared_tokens;
mod signatures;
mod token;
mod verified_tokens;

pub use access::{Access, AccessRules};
#[doc(hidden)]
pub use access::{Operation, RequestHosts, is_broad};
pub use authenticator::Authenticator;
pub use identity::Identity;
pub use login::{Account, Accounts, Tokens, revoke};
pub use middleware::AuthMiddleware;
#[doc(hidden)]
pub use program_tokens::{ProgramToken, ProgramTokens};
pub use reasons::{
    AUTH_NOT_CONFIGURED, AUTH_NOT_READY, LOGIN_FAILED, SCOPE_MISSING, TOKEN_EXPIRED, TOKEN_INVALID,
    TOKEN_MISSING, TOO_MANY_LOGINS,
};
#[doc(hidden)]
pub use requirement::{
    BuiltInRoute, PublicChallenge, Requirement, RouteReadsToken, SettingsOfRoute,
};
#[doc(hidden)]
pub use revival::Revival;
pub use saved_identity::SavedIdentity;
pub use settings::AuthSettings;
