//! [`KvTable`]: users in the replicated store, with the keys of `kv_keys.rs`.
//!
//! A user and its address change in one transaction, which succeeds only if the user is unchanged
//! since it was read and the address is free. A transaction with an unknown outcome is not sent
//! again. A user without an address has no key below `emails/`.

use catena_api::user::User as Message;
use catena_client::{
    pb::{KeyValue, TxnRequest},
    request::{self, Operation},
};
use catena_data::StoreDatabase;
use catena_middleware::error::{Error, Result};
use prost::Message as _;

use super::{
    USER_ALREADY_EXISTS, User, kv_counter,
    kv_keys::{address_key, last_read, sign_up_key, user_key, users_after},
    sign_up::SignUps,
    table::{Changes, Insertion, Receipt, SignUp},
};

/// The users of one namespace in the store.
pub(super) struct KvTable<'a> {
    pub(super) store: &'a StoreDatabase,
}

impl SignUps for KvTable<'_> {
    async fn insert(&self, sign_up: &SignUp, given_id: Option<i64>) -> Result<Insertion> {
        let address = address_key(self.store, &sign_up.user.email);
        let receipt = sign_up.receipt.as_ref();
        let receipt = receipt.map(|receipt| (sign_up_key(self.store, &receipt.name), receipt));
        let receipt_key = receipt.iter().map(|(key, _)| key.clone());
        let unique_keys: Vec<_> = address.iter().cloned().chain(receipt_key).collect();

        let id = match given_id {
            Some(id) => Some(id),
            None => kv_counter::next(self.store, &unique_keys).await?,
        };
        let Some(id) = id else {
            return Ok(Insertion::Conflict);
        };

        let key = user_key(self.store, id);
        let mut insert = TxnRequest {
            compare: vec![request::absent(key.clone())],
            success: vec![request::put(key.clone(), encode(&sign_up.user.with_id(id))).op()],
            failure: vec![request::get(key).op()],
        };
        if let Some(address) = address {
            take_key(&mut insert, address, id.to_string());
        }
        if let Some((
            key,
            Receipt {
                request, time_ms, ..
            },
        )) = receipt
        {
            take_key(&mut insert, key, format!("{id} {time_ms} {request}"));
        }

        let response = self.store.txn(insert).await?;
        if response.succeeded {
            return Ok(Insertion::Created(id));
        }
        if given_id.is_none() && last_read(&response).is_some() {
            kv_counter::catch_up(self.store).await?;
        }
        Ok(Insertion::Conflict)
    }

    async fn receipt(&self, name: &str) -> Result<Option<(Receipt, i64)>> {
        let found = self
            .store
            .range(request::get(sign_up_key(self.store, name)))
            .await?;
        Ok(found.kvs.first().map(|pair| decode_receipt(name, pair)))
    }

    async fn forget(&self, name: &str, id: i64) -> Result<()> {
        let key = sign_up_key(self.store, name);
        let found = self.store.range(request::get(key.clone())).await?.kvs.pop();
        if let Some(pair) = found.filter(|pair| decode_receipt(name, pair).1 == id) {
            let delete = TxnRequest {
                compare: vec![request::modified_at(key.clone(), pair.view().mod_revision)],
                success: vec![request::delete(key).op()],
                failure: Vec::new(),
            };
            self.store.txn(delete).await?;
        }
        Ok(())
    }

    async fn has_user(&self, id: i64) -> Result<bool> {
        Ok(self.read(id).await?.is_some())
    }

    async fn has_address(&self, email: &str) -> Result<bool> {
        let Some(key) = address_key(self.store, email) else {
            return Ok(false);
        };
        Ok(self.store.range(request::get(key)).await?.count > 0)
    }
}

impl KvTable<'_> {
    pub(super) async fn get(&self, id: i64) -> Result<Option<User>> {
        Ok(self.read(id).await?.map(|(user, _revision)| user))
    }

    pub(super) async fn list(&self, after: i64, limit: i64) -> Result<Vec<User>> {
        let page = users_after(self.store, after, limit);
        self.store
            .range(page)
            .await?
            .kvs
            .iter()
            .map(decode)
            .collect()
    }

    pub(super) async fn update(&self, id: i64, changes: Changes) -> Result<Option<User>> {
        let key = user_key(self.store, id);
        while let Some((old, revision)) = self.read(id).await? {
            let new = changes.applied_to(&old);
            let mut update = TxnRequest {
                compare: vec![request::modified_at(key.clone(), revision)],
                success: vec![request::put(key.clone(), encode(&new)).op()],
                failure: vec![request::get(key.clone()).op()],
            };

            let from = address_key(self.store, &old.email);
            let to = address_key(self.store, &new.email);
            if from != to {
                release_address(&mut update, from);
                if let Some(to) = to {
                    take_key(&mut update, to, id.to_string());
                }
            }

            let response = self.store.txn(update).await?;
            if response.succeeded {
                return Ok(Some(new));
            }
            // If the user is unchanged, the condition on the address has failed.
            if last_read(&response).is_some_and(|kv| kv.view().mod_revision == revision) {
                return Err(Error::of(&USER_ALREADY_EXISTS));
            }
        }
        Ok(None)
    }

    /// Returns whether the user existed.
    pub(super) async fn delete(&self, id: i64) -> Result<bool> {
        while let Some((user, revision)) = self.read(id).await? {
            let mut delete = TxnRequest {
                compare: vec![request::modified_at(user_key(self.store, id), revision)],
                success: vec![request::delete(user_key(self.store, id)).op()],
                failure: Vec::new(),
            };
            release_address(&mut delete, address_key(self.store, &user.email));
            if self.store.txn(delete).await?.succeeded {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads a user, and the revision of its last change.
    async fn read(&self, id: i64) -> Result<Option<(User, i64)>> {
        let found = self
            .store
            .range(request::get(user_key(self.store, id)))
            .await?;
        let with_revision = |kv: &KeyValue| Ok((decode(kv)?, kv.view().mod_revision));
        found.kvs.first().map(with_revision).transpose()
    }
}

/// Creates the key of an address or a receipt. The transaction fails if the key exists.
fn take_key(txn: &mut TxnRequest, key: String, value: String) {
    txn.compare.push(request::absent(key.clone()));
    txn.success.push(request::put(key, value).op());
}

fn release_address(txn: &mut TxnRequest, address: Option<String>) {
    if let Some(address) = address {
        txn.success.push(request::delete(address).op());
    }
}

fn encode(user: &User) -> Vec<u8> {
    Message::from(user.clone()).encode_to_vec()
}

fn decode(kv: &KeyValue) -> Result<User> {
    let message = Message::decode(kv.view().value).map_err(Error::internal)?;
    Ok(User {
        id: message.id,
        name: message.name,
        email: message.email,
        age: message.age,
    })
}

/// An invalid value counts as a receipt that has expired.
fn decode_receipt(name: &str, pair: &KeyValue) -> (Receipt, i64) {
    let value = pair.value();
    let text = String::from_utf8_lossy(&value);
    let mut words = text.split(' ');
    let mut number = || words.next().and_then(|word| word.parse().ok()).unwrap_or(0);
    let id = number();
    let receipt = Receipt {
        name: name.to_owned(),
        time_ms: number(),
        request: words.collect(),
    };
    (receipt, id)
}
