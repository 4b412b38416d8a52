//! [`Accounts`]: the names and passwords with which clients log in.

use std::{collections::BTreeSet, sync::Arc};

use catena_client::{
    Kv, Result as StoreResult,
    actor::Actor,
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_middleware::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{
    passwords,
    sessions::{self, AccountVersion},
};
use crate::{
    AuthSettings, LOGIN_FAILED,
    reasons::store_error,
    revocation::{self, ATTEMPTS_MAX, RevocationId, SubjectRevocation, contention},
};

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
    /// Rises with each change, which revokes the tokens of lower generations. 0.4.0 writes none.
    generation: Option<u64>,
}

impl StoredAccount {
    /// Whether it has exactly these scopes, in any order.
    fn has_scopes(&self, scopes: &[String]) -> bool {
        fn words(scopes: &[String]) -> BTreeSet<&str> {
            scopes
                .iter()
                .flat_map(|text| text.split_whitespace())
                .collect()
        }
        words(&self.scopes) == words(scopes)
    }

    fn into_checked(self, name: &str) -> CheckedAccount {
        CheckedAccount {
            generation: self.generation,
            account: self.into_account(name),
        }
    }

    /// Tokens separate scopes by spaces, so a text with a space in it means several scopes.
    fn into_account(self, name: &str) -> Account {
        let scopes = self.scopes.iter().flat_map(|text| text.split_whitespace());
        Account {
            name: name.to_owned(),
            scopes: scopes.map(str::to_owned).collect(),
        }
    }
}

/// An account that may get a token.
pub(super) struct CheckedAccount {
    pub(super) account: Account,
    pub(super) generation: Option<u64>,
}

impl CheckedAccount {
    /// Whether the account has the change with this generation. A restore can bring back an earlier state.
    pub(super) fn is_current(&self, last_change: u64) -> bool {
        self.generation.is_none_or(|own| own >= last_change)
    }

    /// Fails if the account's tokens would be revoked from the start.
    pub(super) fn check_is_current(&self, last_change: u64) -> Result<()> {
        if self.is_current(last_change) {
            return Ok(());
        }
        Err(Error::of(&LOGIN_FAILED).with_source(
            "the store has the account as it was before its last change or its deletion: repeat \
             `catena ctl auth put` or `rm`",
        ))
    }
}

/// The name in an attempt to log in, with its account if that exists.
pub(super) struct LoginAttempt<'a> {
    name: &'a str,
    stored: Option<(StoredAccount, i64)>,
}

impl LoginAttempt<'_> {
    /// The account and its version. Fails if the name or the password is wrong.
    pub(super) async fn check(
        self,
        settings: &AuthSettings,
        password: String,
        subject_generation: u64,
    ) -> Result<(CheckedAccount, AccountVersion)> {
        let Self { name, stored } = self;
        let hash = stored.as_ref().map(|(stored, _)| stored.password.clone());
        let is_right = passwords::verify(password, hash).await?;
        // An unknown name may be a password that was typed in the wrong place.
        if let Some(actor) = Actor::current().filter(|_| !is_right && stored.is_some()) {
            actor.attempt("login", name);
        }
        if is_right {
            Actor::identify(&settings.user_id_of_account(name));
        }

        let stored = stored.filter(|_| is_right);
        let (stored, account_revision) = stored.ok_or_else(|| Error::of(&LOGIN_FAILED))?;
        let version = AccountVersion {
            account_revision,
            account_hash: Some(sessions::hash(&stored.password)),
            subject_generation,
            account_generation: stored.generation,
        };
        Ok((stored.into_checked(name), version))
    }
}

/// The accounts in the store, at `/auth/v1/{namespace}/accounts/{name}`.
#[derive(Clone)]
pub struct Accounts {
    kv: Arc<dyn Kv>,
    prefix: String,
    revocations: String,
}

impl Accounts {
    /// The accounts of a namespace.
    pub fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        Self {
            kv,
            prefix: format!("/auth/v1/{namespace}/accounts/"),
            revocations: revocation::prefix(namespace),
        }
    }

    /// Creates or replaces an account. Replacing it revokes all its tokens, in all processes. Fails
    /// if the name and the scopes do not fit into a token.
    pub async fn put(&self, account: &Account, password: String) -> Result<()> {
        check_size(account)?;
        let stored = StoredAccount {
            password: passwords::hash(password).await?,
            scopes: account.scopes.clone(),
            generation: None,
        };
        self.replace(&account.name, Some(stored)).await.map(drop)
    }

    /// Like [`put`](Self::put), but an account that has this password and these scopes stays as it is, and
    /// keeps its tokens. Returns whether it has changed.
    pub async fn put_if_changed(&self, account: &Account, password: String) -> Result<bool> {
        if let Some((stored, _)) = self.read(&account.name).await.map_err(store_error)?
            && stored.has_scopes(&account.scopes)
            && self.is_current(&account.name, &stored).await?
            && passwords::verify(password.clone(), Some(stored.password)).await?
        {
            return Ok(false);
        }
        self.put(account, password).await.map(|()| true)
    }

    /// Gives an existing account these scopes, and keeps its password. Returns whether they have changed,
    /// which revokes its tokens.
    pub async fn set_scopes(&self, account: &Account) -> Result<bool> {
        check_size(account)?;
        let name = &account.name;
        for _ in 0..ATTEMPTS_MAX {
            let Some((mut stored, revision)) = self.read(name).await.map_err(store_error)? else {
                let message = format!("there is no account {name:?}: create it with a password");
                return Err(Error::new(404, "ACCOUNT_NOT_FOUND", message));
            };
            if !self.is_current(name, &stored).await? {
                let message = "a restore has brought back an earlier password of this account: set a password";
                return Err(Error::new(409, "ACCOUNT_OUTDATED", message));
            }
            if stored.has_scopes(&account.scopes) {
                return Ok(false);
            }

            stored.scopes.clone_from(&account.scopes);
            let replaced = self
                .try_replace(name, Some(&mut stored), Some(revision))
                .await;
            if replaced.map_err(store_error)?.is_some() {
                return Ok(true);
            }
        }
        Err(contention())
    }

    /// Whether the stored account has its last change. A restore can bring back an earlier state.
    async fn is_current(&self, name: &str, stored: &StoredAccount) -> Result<bool> {
        let id = RevocationId::of_account(name);
        let last_change = id.stored_generation(&*self.kv, &self.revocations).await;
        let last_change = last_change.map_err(store_error)?;
        Ok(stored.generation.is_none_or(|own| own >= last_change))
    }

    /// Deletes an account, and revokes all its tokens in all processes. Returns whether it existed.
    pub async fn delete(&self, name: &str) -> Result<bool> {
        self.replace(name, None).await
    }

    /// Whether an account with this name was deleted, and has not been created again. A new account
    /// would get the data that services keep under the name.
    pub async fn is_deleted(&self, name: &str) -> Result<bool> {
        // The revocation of a deleted account stays for ever.
        let id = RevocationId::of_account(name);
        let generation = id.stored_generation(&*self.kv, &self.revocations).await;
        Ok(generation.map_err(store_error)? > 0 && self.find(name).await?.is_none())
    }

    /// Like [`put`](Self::put), with the value of the account's key in a backup.
    #[doc(hidden)]
    pub async fn recover(&self, name: &str, value: &[u8]) -> Result<()> {
        let stored = serde_json::from_slice(value).map_err(Error::internal)?;
        self.replace(name, Some(stored)).await.map(drop)
    }

    /// Whether two values of an account's key have the same password and scopes.
    #[doc(hidden)]
    pub fn are_equivalent(a: &[u8], b: &[u8]) -> bool {
        match [a, b].map(serde_json::from_slice::<StoredAccount>) {
            [Ok(a), Ok(b)] => a.password == b.password && a.scopes == b.scopes,
            _ => false,
        }
    }

    /// Writes or deletes an account. Returns whether it existed.
    async fn replace(&self, name: &str, mut new: Option<StoredAccount>) -> Result<bool> {
        for _ in 0..ATTEMPTS_MAX {
            let replaced = self.try_replace(name, new.as_mut(), None).await;
            if let Some(existed) = replaced.map_err(store_error)? {
                return Ok(existed);
            }
        }
        Err(contention())
    }

    /// Changes an account and revokes its tokens, in one transaction. `None` after a concurrent change.
    /// `based_on` is the revision of the account from which the new one has its password.
    async fn try_replace(
        &self,
        name: &str,
        new: Option<&mut StoredAccount>,
        based_on: Option<i64>,
    ) -> StoreResult<Option<bool>> {
        let (kv, key) = (&*self.kv, self.key(name));
        let found = kv.range(request::get(key.clone())).await?;
        let old = found.kvs.first().map(|old| old.view());
        let revision = old.as_ref().map(|old| old.mod_revision);
        if based_on.is_some() && based_on != revision {
            return Ok(None);
        }
        let old = old.and_then(|old| serde_json::from_slice::<StoredAccount>(&old.value).ok());
        let generation = old.and_then(|old| old.generation).unwrap_or_default();

        let id = RevocationId::of_account(name);
        let revocation =
            SubjectRevocation::prepare(kv, &self.revocations, id, name, generation).await?;
        let change = match new {
            Some(new) => {
                new.generation = Some(revocation.generation);
                let value = serde_json::to_vec(new).expect("strings can be serialised");
                request::put(key.clone(), value).op()
            }
            None => request::delete(key.clone()).op(),
        };

        let txn = TxnRequest {
            compare: vec![request::modified_at(key, revision.unwrap_or(0))],
            success: vec![change],
            failure: Vec::new(),
        };
        let is_written = match revision {
            Some(_) => revocation.commit(kv, txn).await?,
            None => kv.txn(txn).await?.succeeded,
        };
        Ok(is_written.then_some(revision.is_some()))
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

    /// Reads the account for an attempt to log in.
    pub(super) async fn begin_login<'a>(&self, name: &'a str) -> Result<LoginAttempt<'a>> {
        let stored = self.read(name).await.map_err(store_error)?;
        Ok(LoginAttempt { name, stored })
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
    ) -> Result<Option<CheckedAccount>> {
        let stored = self.read(name).await.map_err(store_error)?;
        let stored = stored.filter(|(stored, revision)| match &version.account_hash {
            Some(hash) => *hash == sessions::hash(&stored.password),
            None => *revision == version.account_revision,
        });
        let stored = stored.filter(|(stored, _)| {
            version
                .account_generation
                .is_none_or(|at_login| stored.generation == Some(at_login))
        });
        Ok(stored.map(|(stored, _)| stored.into_checked(name)))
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

fn check_size(account: &Account) -> Result<()> {
    let claims = serde_json::json!([account.name, account.scopes.join(" ")]);
    if claims.to_string().len() > CLAIMS_BYTES_MAX {
        let message = format!(
            "the name and the scopes do not fit into a token: use at most {CLAIMS_BYTES_MAX} bytes"
        );
        return Err(Error::new(400, "ACCOUNT_TOO_LARGE", message));
    }
    Ok(())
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
            generation: None,
        };
        assert_eq!(stored.into_account("ann").scopes, ["admin", "metrics"]);
    }
}
