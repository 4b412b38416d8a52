//! Authentication of clients. The rules of access are in the store; see [`catena_store::Operation`].
//!
//! ```text
//! metadata, certificate ─► Caller ─ Server::authorize ─► Identity ─► command in the log
//!                                     │          │
//!                          token_cache, jwt,     └─► Reader::authorize
//!                          simple_token
//! ```
//!
//! | file | content |
//! |---|---|
//! | `caller.rs` | the credentials of a call, before they are verified |
//! | `authorize.rs` | verifies them and asks the store whether the operation is permitted |
//! | `change.rs` | replicates changes of users, roles and tokens |
//! | `login.rs`, `password.rs` | checks a password and issues a token |
//! | `simple_token.rs`, `jwt.rs`, `jwt_keys.rs` | the two kinds of tokens |
//! | `token_cache.rs` | the tokens that this member has verified |
//! | `config.rs` | the settings |

mod authorize;
mod caller;
mod change;
mod config;
mod enable;
mod jwt;
mod jwt_keys;
mod login;
mod password;
mod simple_token;
mod token_cache;

pub use self::config::{AuthConfig, AuthConfigError};
pub(crate) use self::{
    caller::{Caller, Credentials},
    password::PasswordHasher,
    token_cache::TokenCache,
};
pub(crate) use enable::enable_at_start;
