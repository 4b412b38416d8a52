//! What the two kinds of storage, `sql_table.rs` and `kv_table.rs`, have in common.

use catena_util::{hex, now_ms};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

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
    /// If the request has an idempotency key. The database stores it in the same transaction as the user.
    pub(super) receipt: Option<Receipt>,
}

/// What a database keeps of a sign-up, so that a retry creates no second user.
#[derive(Clone, Debug)]
pub(super) struct Receipt {
    /// A hash of the caller and the idempotency key.
    pub(super) name: String,
    /// A hash of the fields.
    pub(super) request: String,
    pub(super) time_ms: i64,
}

/// The idempotency key of a request.
#[derive(Clone, Copy, Debug)]
pub struct IdempotencyKey<'a> {
    /// The caller's user id; empty without authentication. Each caller has its own keys.
    pub caller: &'a str,
    /// The key.
    pub key: &'a str,
}

impl SignUp {
    pub(super) fn new(user: ValidatedUser, key: Option<IdempotencyKey<'_>>) -> Self {
        let hash = |parts: Value| hex(digest(&SHA256, parts.to_string().as_bytes()).as_ref());
        let receipt = key.map(|IdempotencyKey { caller, key }| Receipt {
            name: hash(json!([caller, key])),
            request: hash(json!([user.name, user.email, user.age])),
            time_ms: now_ms(),
        });
        Self { user, receipt }
    }
}

/// The result of one attempt to store a [`SignUp`].
pub(super) enum Insertion {
    Created(i64),
    /// The id or the address is taken, or a receipt has this name.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_have_separate_idempotency_keys() {
        let [ann, bob] = ["ann", "bob"].map(|caller| {
            let user = ValidatedUser {
                name: "a".to_owned(),
                email: String::new(),
                age: None,
            };
            SignUp::new(user, Some(IdempotencyKey { caller, key: "k" }))
                .receipt
                .unwrap()
        });
        assert_ne!(ann.name, bob.name);
        assert_eq!(ann.request, bob.request);
    }
}
