//! [`Records`]: the keys in the store, and their values.

use std::sync::Arc;

use catena_client::{
    Kv,
    pb::{Compare, RequestOp, TxnRequest},
    request::{self, Operation},
};
use catena_config::{DocumentName, Keyring};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::error::Result;

/// The first part of the keys.
pub const KEY_ROOT: &str = "acme";

pub(crate) const CERTIFICATES: &str = "certificates/";
pub(crate) const ORDERS: &str = "orders/";
const ACCOUNT: &str = "account";

#[derive(Serialize, Deserialize)]
pub(crate) struct Certificate {
    /// In PEM format.
    pub(crate) chain: String,
    /// In PEM format, sealed.
    pub(crate) key: String,
}

/// The state of a host that waits for a certificate.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct Order {
    /// In seconds since 1970.
    pub(crate) next_attempt: i64,
    pub(crate) failures: u32,
    pub(crate) error: String,
    /// The order at the CA; empty before it is placed.
    pub(crate) url: String,
    /// The key of the new certificate, sealed.
    pub(crate) key: String,
    /// The response to the challenge: its token, a dot, and the thumbprint of the account.
    pub(crate) key_authorization: String,
}

impl Order {
    /// The response to the challenge with this token, if the challenge belongs to this order.
    pub(crate) fn response_to(&self, token: &str) -> Option<String> {
        let (own_token, _thumbprint) = self.key_authorization.split_once('.')?;
        (own_token == token).then(|| self.key_authorization.clone())
    }
}

pub(crate) struct Records {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) prefix: String,
    keyring: Keyring,
    /// Binds sealed values to their place, so that no service unseals them from its documents.
    place: DocumentName,
}

impl Records {
    pub(crate) fn new(
        kv: Arc<dyn Kv>,
        namespace: &str,
        directory: &str,
        keyring: Keyring,
    ) -> Result<Self> {
        let authority = catena_util::hex(&digest(&SHA256, directory.as_bytes()).as_ref()[..4]);
        Ok(Self {
            kv,
            prefix: format!("/{KEY_ROOT}/v1/{namespace}/{authority}/"),
            keyring,
            place: DocumentName::new(namespace, "catena-acme", "keys")?,
        })
    }

    pub(crate) fn key(&self, kind: &str, host: &str) -> String {
        format!("{}{kind}{host}", self.prefix)
    }

    /// A new private key, sealed. All CAs and clients support its curve.
    pub(crate) fn new_key(&self, owner: &str) -> Result<String> {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let pem = key.serialize_pem();
        Ok(self.keyring.seal(&self.place, owner, &pem)?)
    }

    pub(crate) fn unseal(&self, owner: &str, sealed: &str) -> Result<String> {
        Ok(self.keyring.unseal_at(&self.place, owner, sealed)?)
    }

    pub(crate) async fn order(&self, host: &str) -> Result<Option<Order>> {
        let get = request::get(self.key(ORDERS, host));
        let Some(found) = self.kv.range(get).await?.kvs.pop() else {
            return Ok(None);
        };
        Ok(Some(serde_json::from_slice(&found.value())?))
    }

    /// The key of the account. A key that is missing or cannot be unsealed is replaced.
    pub(crate) async fn account_key(&self) -> Result<rcgen::KeyPair> {
        let name = self.key(ACCOUNT, "");
        loop {
            let found = self.kv.range(request::get(name.clone())).await?.kvs.pop();
            let found = found.map(|found| found.view()).unwrap_or_default();
            if let Ok(key) = self.unseal(ACCOUNT, &String::from_utf8_lossy(&found.value)) {
                return Ok(rcgen::KeyPair::from_pem(&key)?);
            }

            let sealed = self.new_key(ACCOUNT)?;
            let unchanged = request::modified_at(name.clone(), found.mod_revision);
            let put = request::put(name.clone(), sealed);
            self.write(vec![unchanged], vec![put.op()]).await?;
        }
    }

    pub(crate) async fn set_account_key(&self, key: &rcgen::KeyPair) -> Result<()> {
        let sealed = self
            .keyring
            .seal(&self.place, ACCOUNT, &key.serialize_pem())?;
        self.kv
            .put(request::put(self.key(ACCOUNT, ""), sealed))
            .await?;
        Ok(())
    }

    /// Returns the new revision, or `None` if a condition does not hold.
    pub(crate) async fn write(
        &self,
        compare: Vec<Compare>,
        success: Vec<RequestOp>,
    ) -> Result<Option<i64>> {
        let txn = TxnRequest {
            compare,
            success,
            failure: Vec::new(),
        };
        let response = self.kv.txn(txn).await?;

        let revision = response.header.unwrap_or_default().revision;
        Ok(response.succeeded.then_some(revision))
    }
}
