//! What the two kinds of storage, `sql_table.rs` and `kv_table.rs`, have in common.

use ring::digest::{SHA256, digest};
use serde_json::json;

use super::User;

/// The fields of a user after validation.
pub(super) struct ValidatedUser {
    pub(super) name: String,
    /// Empty if the user has no address.
    pub(super) email: String,
    pub(super) age: Option<i32>,
}

impl ValidatedUser {
    pub(super) fn with_id(&self, id: i64) -> User {
        User {
            id,
            name: self.name.clone(),
            email: self.email.clone(),
            age: self.age,
        }
    }
}

/// A request for a new user.
pub(super) struct SignUp {
    pub(super) user: ValidatedUser,
    /// A hash of the idempotency key and the fields, if the request has such a key. The database keeps it in
    /// the same transaction as the user, so a retry finds that user.
    pub(super) name: Option<String>,
}

impl SignUp {
    pub(super) fn new(user: ValidatedUser, idempotency_key: Option<&str>) -> Self {
        let name = idempotency_key.map(|key| {
            let request = json!([key, user.name, user.email, user.age]).to_string();
            catena_util::hex(digest(&SHA256, request.as_bytes()).as_ref())
        });
        Self { user, name }
    }
}

/// The result of one attempt to store a [`SignUp`].
pub(super) enum Insertion {
    Created(i64),
    /// The id or the address is taken, or the sign-up has been stored before.
    Conflict,
}

/// Changes to a user after validation. Fields that are `None` stay as they are.
pub(super) struct Changes {
    pub(super) name: Option<String>,
    /// An empty text removes the address.
    pub(super) email: Option<String>,
    /// `Some(None)` removes the age.
    pub(super) age: Option<Option<i32>>,
}

impl Changes {
    pub(super) fn applied_to(&self, user: &User) -> User {
        User {
            id: user.id,
            name: self.name.as_ref().unwrap_or(&user.name).clone(),
            email: self.email.as_ref().unwrap_or(&user.email).clone(),
            age: self.age.unwrap_or(user.age),
        }
    }
}

impl From<ValidatedUser> for Changes {
    fn from(user: ValidatedUser) -> Self {
        Self {
            name: Some(user.name),
            email: Some(user.email),
            age: Some(user.age),
        }
    }
}

/// The unique key of an email address, if the user has one. It ignores case; addresses are ASCII.
pub(super) fn email_key(email: &str) -> Option<String> {
    (!email.is_empty()).then(|| email.to_ascii_lowercase())
}
