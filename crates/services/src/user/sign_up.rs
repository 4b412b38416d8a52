//! Creates a user, with the same steps in every kind of database.

use catena_middleware::error::{Error, Result};

use super::{
    USER_ALREADY_EXISTS, User, UserIds, ids,
    table::{Insertion, SignUp},
};

/// Concurrent requests seldom get the same id. So this many taken ids mean that the database counts behind
/// its users.
const ATTEMPTS_MAX: usize = 100;

/// What a sign-up needs of a database.
pub(super) trait SignUps {
    /// Stores the user, its address and the name of the sign-up in one transaction. Without an `id`, the
    /// database counts.
    async fn insert(&self, sign_up: &SignUp, id: Option<i64>) -> Result<Insertion>;

    /// The user that an earlier sign-up with this name has created. If that user was deleted, the name
    /// becomes free.
    async fn created_by(&self, name: &str) -> Result<Option<User>>;

    async fn has_address(&self, email: &str) -> Result<bool>;
}

pub(super) async fn create(table: &impl SignUps, sign_up: &SignUp, ids: UserIds) -> Result<User> {
    for _ in 0..ATTEMPTS_MAX {
        let id = (ids == UserIds::Clock).then(ids::from_clock);
        if let Insertion::Created(id) = table.insert(sign_up, id).await? {
            return Ok(sign_up.user.with_id(id));
        }

        if let Some(name) = &sign_up.name
            && let Some(user) = table.created_by(name).await?
        {
            return Ok(user);
        }
        if table.has_address(&sign_up.user.email).await? {
            return Err(Error::of(&USER_ALREADY_EXISTS));
        }
    }
    Err(Error::internal(
        "the database gives out ids that users have: raise the sequence of users.id",
    ))
}
