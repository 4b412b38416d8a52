//! Creates a user, with the same steps in every kind of database.

use catena_middleware::error::{Error, Result};

use super::{
    USER_ALREADY_EXISTS, User, UserIds, ids,
    table::{Insertion, Receipt, SignUp},
};
use crate::chain::IDEMPOTENCY_KEY_REUSED;

/// Concurrent requests seldom get the same id. So this many taken ids mean that the database counts behind
/// its users.
const ATTEMPTS_MAX: usize = 100;

/// How long an idempotency key belongs to its request, as in the gateway.
const RECEIPT_LIFETIME_MS: i64 = 24 * 60 * 60 * 1000;

/// What a sign-up needs of a database.
pub(super) trait SignUps {
    /// Stores the user, its address and its receipt in one transaction. Without an `id`, the
    /// database counts.
    async fn insert(&self, sign_up: &SignUp, id: Option<i64>) -> Result<Insertion>;

    /// The receipt with this name, and the id of its user.
    async fn receipt(&self, name: &str) -> Result<Option<(Receipt, i64)>>;

    /// Deletes a receipt, unless it belongs to another user by now.
    async fn forget(&self, name: &str, id: i64) -> Result<()>;

    async fn has_user(&self, id: i64) -> Result<bool>;

    async fn has_address(&self, email: &str) -> Result<bool>;
}

pub(super) async fn create(table: &impl SignUps, sign_up: &SignUp, ids: UserIds) -> Result<User> {
    for _ in 0..ATTEMPTS_MAX {
        let id = (ids == UserIds::Clock).then(ids::from_clock);
        if let Insertion::Created(id) = table.insert(sign_up, id).await? {
            return Ok(sign_up.user.with_id(id));
        }

        // A concurrent retry stores its address and its receipt together, so the address is read first.
        let is_address_taken = table.has_address(&sign_up.user.email).await?;
        if let Some(receipt) = &sign_up.receipt
            && let Some(id) = earlier_id(table, receipt).await?
        {
            // The user may have been changed since, and the caller may lack the right to see that.
            return Ok(sign_up.user.with_id(id));
        }
        if is_address_taken {
            return Err(Error::of(&USER_ALREADY_EXISTS));
        }
    }
    Err(Error::internal(
        "the database gives out ids that users have: raise the sequence of users.id",
    ))
}

/// The id of the user that an earlier request with this key has created. The key is free again after its
/// lifetime, and after the deletion of that user.
async fn earlier_id(table: &impl SignUps, receipt: &Receipt) -> Result<Option<i64>> {
    let Some((earlier, id)) = table.receipt(&receipt.name).await? else {
        return Ok(None);
    };
    let has_expired = receipt.time_ms - earlier.time_ms > RECEIPT_LIFETIME_MS;
    if has_expired || !table.has_user(id).await? {
        table.forget(&receipt.name, id).await?;
        return Ok(None);
    }

    if earlier.request != receipt.request {
        return Err(Error::of(&IDEMPOTENCY_KEY_REUSED));
    }
    Ok(Some(id))
}
