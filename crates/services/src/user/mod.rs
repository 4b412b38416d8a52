//! The user service.
//!
//! - [`UserStore`]: users in a database, and the rules for them;
//! - `sql_table.rs` and `kv_table.rs`: the users in an SQL database, and in the replicated store;
//! - `sign_up.rs`: creates a user, once for each idempotency key, with an id from [`UserIds`];
//! - `recovery.rs`: keeps users whole when their keys are recovered;
//! - `grpc.rs`: `catena.user.v1.Users` and `example.UserService`, which call the store;
//! - [`UserService`]: both as a service of `catena-app`, with a check of the database;
//! - [`LocalUsers`]: both for callers in the same process;
//! - [`rest`]: the routes in the gateways.
//!
//! Ids are positive 64-bit integers. An email address is optional, and belongs
//! to one user; its case is ignored.

mod cursor;
mod grpc;
mod ids;
mod kv_counter;
mod kv_keys;
mod kv_table;
mod local;
mod module;
mod queries;
mod recovery;
pub mod rest;
mod server;
mod sign_up;
mod sql_table;
mod table;
mod user_store;

use catena_middleware::error::Reason;

pub use ids::UserIds;
pub use local::LocalUsers;
#[doc(hidden)]
pub use module::UserModule;
pub use server::{NAME, UserOptions, UserService, check_database_url};
pub use table::IdempotencyKey;
pub use user_store::{User, UserFields, UserPatch, UserRules, UserStore};

/// No user has this id.
pub static USER_NOT_FOUND: Reason =
    Reason::new(404, "USER_NOT_FOUND", "用户不存在", "no such user");

/// Another user has this address.
pub static USER_ALREADY_EXISTS: Reason = Reason::new(
    409,
    "USER_ALREADY_EXISTS",
    "该邮箱已被使用",
    "the email address is taken",
);

/// The cursor is not from a list of users.
pub static INVALID_CURSOR: Reason =
    Reason::new(400, "INVALID_CURSOR", "游标不正确", "the cursor is invalid");
