//! Logging in with a name and a password.
//!
//! - [`Accounts`]: names, password hashes and scopes in the store;
//! - `passwords.rs`: hashing with argon2id;
//! - `sessions.rs`: sessions, and their refresh tokens, each of which works once;
//! - `tokens.rs`: the methods of [`Authenticator`](crate::Authenticator) that log in, refresh and
//!   log out.

mod accounts;
mod passwords;
mod revoke;
mod sessions;
mod tokens;

use std::{
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    sync::Arc,
};

pub use accounts::{Account, Accounts};
use catena_client::Kv;
use catena_middleware::{Result, rate_limit::RateLimiter};
pub use revoke::revoke;
use sessions::Sessions;
pub use tokens::Tokens;
use tokio::sync::Mutex;

/// The most login attempts per minute with one name from one address.
const ATTEMPTS_PER_MINUTE: u32 = 5;

/// The number of locks that all names and addresses share.
const ATTEMPT_LOCKS: usize = 32;

/// The accounts, the sessions, and the limit for login attempts.
pub(crate) struct Logins {
    accounts: Accounts,
    sessions: Sessions,
    attempts: RateLimiter<(String, Option<IpAddr>)>,
    attempt_locks: [Mutex<()>; ATTEMPT_LOCKS],
    hasher: RandomState,
}

impl Logins {
    pub(crate) fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        Self {
            accounts: Accounts::new(kv.clone(), namespace),
            sessions: Sessions::new(kv, namespace),
            attempts: RateLimiter::per_minute(ATTEMPTS_PER_MINUTE),
            attempt_locks: Default::default(),
            hasher: RandomState::new(),
        }
    }

    /// The lock that serialises the attempts for one name from one address.
    fn attempt_lock(&self, key: &(String, Option<IpAddr>)) -> &Mutex<()> {
        &self.attempt_locks[self.hasher.hash_one(key) as usize % ATTEMPT_LOCKS]
    }

    /// The account with this name, as it is now.
    pub(crate) async fn account(&self, name: &str) -> Result<Option<Account>> {
        self.accounts.find(name).await
    }
}
