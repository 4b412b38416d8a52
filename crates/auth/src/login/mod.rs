//! Logging in with a name and a password.
//!
//! - [`Accounts`]: names, password hashes and scopes in the store;
//! - `passwords.rs`: hashing with argon2id;
//! - `sessions.rs`: sessions, and their refresh tokens, each of which works once;
//! - [`Logins`]: logging in, refreshing and logging out;
//! - `revoke.rs`: revoking a token together with its session.

mod accounts;
mod logins;
mod passwords;
mod revoke;
mod sessions;

pub use accounts::{Account, Accounts};
pub(crate) use logins::Logins;
pub use logins::Tokens;
pub use revoke::revoke;
