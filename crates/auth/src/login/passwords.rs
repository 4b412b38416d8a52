//! Password hashes.

use std::sync::LazyLock;

use argon2::{
    Argon2,
    password_hash::{PasswordHasher, PasswordVerifier, phc::PasswordHash},
};
use catena_middleware::{Error, Result};
use catena_util::task::spawn_blocking;
use quick_cache::sync::Cache;
use ring::hmac;
use tokio::sync::Semaphore;

/// Limits how many passwords are hashed at the same time. Each needs 19 MiB and a core.
static HASH_PERMITS: LazyLock<Semaphore> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Semaphore::new(cores)
});

/// A hash that is verified if the account does not exist, so that the response takes as long as for
/// a wrong password. It is a constant: if the first login calculated it, that response would take
/// twice as long.
const DUMMY_HASH: &str = "$argon2id$v=19$m=19456,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// The most passwords that are remembered as right.
const VERIFIED_MAX: usize = 1024;

/// The [fingerprints](fingerprint) of right passwords. Some clients of Nacos send their password with every
/// request, and could not be served if each request cost a hash.
static VERIFIED: LazyLock<Cache<Vec<u8>, ()>> = LazyLock::new(|| Cache::new(VERIFIED_MAX));

/// Identifies a password together with a stored hash, so that it matches nothing after a change of the account.
fn fingerprint(password: &str, hash: &str) -> Vec<u8> {
    static KEY: LazyLock<hmac::Key> =
        LazyLock::new(|| hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()));
    let text = format!("{} {hash}{password}", hash.len());
    hmac::sign(&KEY, text.as_bytes()).as_ref().to_vec()
}

/// Hashes a password with argon2id and a random salt. The result contains the parameters.
pub(super) async fn hash(password: String) -> Result<String> {
    run(move || hash_now(&password)).await?
}

/// Whether a password has this hash. `None` stands for an account that does not exist.
pub(super) async fn verify(password: String, hash: Option<String>) -> Result<bool> {
    let exists = hash.is_some();
    let hash = hash.unwrap_or_else(|| DUMMY_HASH.to_owned());
    let fingerprint = fingerprint(&password, &hash);
    if VERIFIED.get(&fingerprint).is_some() {
        return Ok(true);
    }

    run(move || {
        let is_right = PasswordHash::new(&hash).is_ok_and(|hash| {
            let verified = Argon2::default().verify_password(password.as_bytes(), &hash);
            verified.is_ok()
        });
        if exists && is_right {
            VERIFIED.insert(fingerprint, ());
        }
        exists && is_right
    })
    .await
}

fn hash_now(password: &str) -> Result<String> {
    let hash = Argon2::default().hash_password(password.as_bytes());
    Ok(hash
        .map_err(|error| Error::internal(error.to_string()))?
        .to_string())
}

async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let permit = HASH_PERMITS.acquire().await.map_err(Error::internal)?;
    let work = move || {
        // The work continues if the request ends.
        let _permit = permit;
        work()
    };
    spawn_blocking(work).await.map_err(Error::internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn remembered_password_is_right_only_for_its_hash() {
        let [old, new] = ["old", "new"].map(|password| hash_now(password).unwrap());
        for (password, hash, is_right) in [
            ("old", Some(&old), true),
            ("old", Some(&old), true),
            ("new", Some(&old), false),
            ("old", Some(&new), false),
            ("old", None, false),
        ] {
            let verified = verify(password.to_owned(), hash.cloned()).await;
            assert_eq!(verified.unwrap(), is_right, "{password}, {hash:?}");
        }
        assert!(VERIFIED.get(&fingerprint("old", &old)).is_some());
        assert!(VERIFIED.get(&fingerprint("new", &old)).is_none());
    }

    #[test]
    fn the_dummy_hash_has_the_parameters_of_a_new_hash() {
        let new = hash_now("open sesame").unwrap();
        // After the parameters, a hash has the salt and the output.
        let parameters = |hash: &str| hash.rsplitn(3, '$').nth(2).map(str::to_owned);
        assert_eq!(parameters(DUMMY_HASH), parameters(&new));
        assert_eq!(DUMMY_HASH.len(), new.len());
        let parsed = PasswordHash::new(DUMMY_HASH).unwrap();
        assert!(parsed.salt.is_some() && parsed.hash.is_some());
    }
}
