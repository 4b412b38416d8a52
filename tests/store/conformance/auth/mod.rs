//! Authentication: users and roles, tokens, and the permissions of every RPC.

mod fixture;
pub(crate) mod management;
pub(crate) mod permissions;
pub(crate) mod snapshot;
pub(crate) mod tokens;
