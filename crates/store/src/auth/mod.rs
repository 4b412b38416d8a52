//! Role-based access control, as in etcd: users hold roles, and roles may read or write key ranges.
//!
//! ```text
//! user alice ─► role app ────► READWRITE [/app/, /app0)
//!            └► role viewer ─► READ      [/app0, /b)
//! ```
//!
//! The rights of a user are the union of the ranges of its roles: alice may read `[/app/, /b)` in
//! one request. The role `root` may do everything.
//!
//! Every command carries the [`Identity`] of its sender, and is authorised when it is applied. So
//! all members agree on whether a write came before or after a change of permissions.
//!
//! The *auth revision* counts the changes of users and roles. It starts at 1, and is independent of
//! the revision of the keys. A token contains the auth revision of its login, and a user contains
//! the auth revision from which its tokens are valid. So one number ends all tokens of a user.
//!
//! The store never sees a password or a token, only their hashes, which the server computes.
//!
//! | file | content |
//! |---|---|
//! | `authorize.rs` | the one function that permits or refuses an [`Operation`] |
//! | `state.rs`, `key_ranges.rs` | users, roles, and the rights that follow from them |
//! | `change.rs` | the commands that change them |
//! | `tokens.rs` | the simple tokens that were issued recently |

mod authorize;
mod change;
mod error;
mod identity;
mod key_ranges;
mod state;
mod tokens;

pub use authorize::Operation;
pub use change::AuthChange;
pub use error::AuthError;
pub use identity::{AuthInfo, Identity};
pub use state::{AuthState, AuthVersion};
pub use tokens::TokenId;

pub(crate) use authorize::authorize;
pub(crate) use tokens::is_token_key;
