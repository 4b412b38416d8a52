//! [`Accounts`]: the names and passwords with which clients log in.

use std::sync::Arc;

use catena_client::{Kv, Result as StoreResult, actor::Actor, request};
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{passwords, sessions, store_error};

/// The most bytes of a name and its scopes, in JSON. In base64, they leave a sixth of the longest token
/// for the other claims and the signature.
const CLAIMS_BYTES_MAX: usize = 5 << 10;

/// An account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The name, which is also the subject of the account's tokens.
    pub name: String,
    /// What the tokens permit.
    pub scopes: Vec<String>,
}

/// The value of an account's key.
#[derive(Deserialize, Serialize)]
struct StoredAccount {
    /// The hash, with its parameters.
    password: String,
    scopes: Vec<String>,
}

impl StoredAccount {
    /// Tokens separate scopes by spaces, so a text with a space in it means several scopes.
    fn into_account(self, name: &str) -> Account {
        let scopes = self.scopes.iter().flat_map(|text| text.split_whitespace());
        Account {
            name: name.to_owned(),
            scopes: scopes.map(str::to_owned).collect(),
        }
    }
}

/// Identifies what was written for an account. It changes with each new password.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct AccountVersion {
    /// The revision of the account's key, which differs between the stores of regions. 0.3.0 has only this.
    account_revision: i64,
    /// A hash of the password's hash, which has a random salt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    account_hash: Option<String>,
}

/// The accounts in the store, at `/auth/v1/{namespace}/accounts/{name}`.
#[derive(Clone)]
pub struct Accounts {
    kv: Arc<dyn Kv>,
    prefix: String,
}

impl Accounts {
    /// The accounts of a namespace.
    pub fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        Self {
            kv,
            prefix: format!("/auth/v1/{namespace}/accounts/"),
        }
    }

    /// Creates or replaces an account. Its earlier refresh tokens stop working at once, and its
    /// access tokens when they expire or a client tries to refresh them. Fails if the name and the
    /// scopes do not fit into a token.
    pub async fn put(&self, account: &Account, password: String) -> Result<()> {
        let claims = serde_json::json!([account.name, account.scopes.join(" ")]);
        if claims.to_string().len() > CLAIMS_BYTES_MAX {
            let message = format!(
                "the name and the scopes do not fit into a token: use at most {CLAIMS_BYTES_MAX} bytes"
            );
            return Err(Error::new(400, "ACCOUNT_TOO_LARGE", message));
        }
        let stored = StoredAccount {
            password: passwords::hash(password).await?,
            scopes: account.scopes.clone(),
        };
        let value = serde_json::to_vec(&stored).expect("strings can be serialised");
        let put = request::put(self.key(&account.name), value);
        self.kv.put(put).await.map_err(store_error)?;
        Ok(())
    }

    /// Deletes an account. Its refresh tokens stop working at once, and its access tokens when they
    /// expire or a client tries to refresh them. Returns whether it existed.
    pub async fn delete(&self, name: &str) -> Result<bool> {
        let deleted = self.kv.delete_range(request::delete(self.key(name))).await;
        Ok(deleted.map_err(store_error)?.deleted > 0)
    }

    /// All accounts, in the order of their names.
    pub async fn list(&self) -> Result<Vec<Account>> {
        let response = self
            .kv
            .range(request::get_prefix(self.prefix.clone()))
            .await;
        let kvs = response.map_err(store_error)?.kvs;
        let accounts = kvs.iter().filter_map(|kv| {
            let kv = kv.view();
            let name = std::str::from_utf8(kv.key.get(self.prefix.len()..)?).ok()?;
            let stored: StoredAccount = serde_json::from_slice(&kv.value).ok()?;
            Some(stored.into_account(name))
        });
        Ok(accounts.collect())
    }

    /// The account and its version, if the name and the password are right.
    pub(super) async fn check(
        &self,
        name: &str,
        password: String,
    ) -> Result<Option<(Account, AccountVersion)>> {
        let stored = self.read(name).await.map_err(store_error)?;
        let hash = stored.as_ref().map(|(stored, _)| stored.password.clone());
        let is_right = passwords::verify(password, hash).await?;
        // An unknown name may be a password that was typed in the wrong place.
        if let Some(actor) = Actor::current().filter(|_| !is_right && stored.is_some()) {
            actor.attempt("login", name);
        }
        let stored = stored.filter(|_| is_right);
        Ok(stored.map(|(stored, account_revision)| {
            let account_hash = Some(sessions::hash(&stored.password));
            (
                stored.into_account(name),
                AccountVersion {
                    account_revision,
                    account_hash,
                },
            )
        }))
    }

    /// The account with this name.
    pub(super) async fn find(&self, name: &str) -> Result<Option<Account>> {
        let stored = self.read(name).await.map_err(store_error)?;
        Ok(stored.map(|(stored, _)| stored.into_account(name)))
    }

    /// The account with this name, if it still has this version.
    pub(super) async fn find_unchanged(
        &self,
        name: &str,
        version: &AccountVersion,
    ) -> Result<Option<Account>> {
        let stored = self.read(name).await.map_err(store_error)?;
        let stored = stored.filter(|(stored, revision)| match &version.account_hash {
            Some(hash) => *hash == sessions::hash(&stored.password),
            None => *revision == version.account_revision,
        });
        Ok(stored.map(|(stored, _)| stored.into_account(name)))
    }

    /// The account's value, and the revision at which it was written.
    async fn read(&self, name: &str) -> StoreResult<Option<(StoredAccount, i64)>> {
        let response = self.kv.range(request::get(self.key(name))).await?;
        let kv = response.kvs.first().map(|kv| kv.view());
        Ok(kv.and_then(|kv| {
            let stored = serde_json::from_slice(&kv.value).ok()?;
            Some((stored, kv.mod_revision))
        }))
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl std::fmt::Debug for Accounts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Accounts").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_has_the_same_scopes_as_its_tokens() {
        let stored = StoredAccount {
            password: String::new(),
            scopes: vec!["admin metrics".to_owned(), String::new()],
        };
        assert_eq!(stored.into_account("ann").scopes, ["admin", "metrics"]);
    }
}
