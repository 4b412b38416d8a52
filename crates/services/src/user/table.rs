//! What the two kinds of storage, `sql_table.rs` and `kv_table.rs`, have in common.

use super::User;

/// The fields of a user after validation.
pub(super) struct ValidatedUser {
    pub(super) name: String,
    /// Empty if the user has no address.
    pub(super) email: String,
    pub(super) age: Option<i32>,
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
