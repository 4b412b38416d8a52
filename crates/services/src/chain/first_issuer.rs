//! [`FirstIssuer`]: keeps a change of the token issuers from renaming users.
//!
//! Only the users of the first issuer are named by their subject alone. If another issuer took its
//! place, the users of that issuer would get the orders and balances of their namesakes.

use std::{collections::HashMap, sync::Arc};

use catena_app::App;
use catena_client::{
    Kv,
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_middleware::{Error, Reason, Result, reasons};
use parking_lot::Mutex;

use super::key::KEY_ROOT;

static FIRST_ISSUER_CHANGED: Reason = Reason::new(
    409,
    "FIRST_ISSUER_CHANGED",
    "第一个令牌签发者已改变",
    "the first token issuer has changed",
);

#[derive(Clone)]
pub(super) struct FirstIssuer {
    kv: Arc<dyn Kv>,
    /// The key in the store with the name of the issuer.
    key: String,
    /// Whether each issuer was the first one when it was checked. It has only configured issuers.
    checked: Arc<Mutex<HashMap<String, bool>>>,
}

impl FirstIssuer {
    pub(super) fn of(app: &App) -> Self {
        Self {
            kv: app.kv(),
            key: format!("/{KEY_ROOT}/v1/{}/first-issuer", app.namespace()),
            checked: Arc::default(),
        }
    }

    /// Fails if the issuer has become the first one, or has ceased to be it.
    pub(super) async fn check(&self, issuer: &str, is_first: bool) -> Result<()> {
        if self.checked.lock().get(issuer) == Some(&is_first) {
            return Ok(());
        }
        self.checked.lock().remove(issuer);

        let stored = self.read(is_first.then_some(issuer)).await;
        let stored = stored.map_err(|error| Error::of(&reasons::UNAVAILABLE).with_source(error))?;
        if let Some(stored) = stored.filter(|stored| (stored == issuer) != is_first) {
            return Err(Error::of(&FIRST_ISSUER_CHANGED).with_message(format!(
                "orders and balances belong to the users of {stored}, which is no longer the first issuer: \
                 list it first again, or give them to the new first issuer with `catena etcdctl del {}`",
                self.key
            )));
        }

        self.checked.lock().insert(issuer.to_owned(), is_first);
        Ok(())
    }

    /// The stored issuer. If the store has none, it gets `first`.
    async fn read(&self, first: Option<&str>) -> Result<Option<String>, catena_client::Error> {
        if let Some(first) = first {
            let create = TxnRequest {
                compare: vec![request::absent(self.key.clone())],
                success: vec![request::put(self.key.clone(), first.to_owned()).op()],
                failure: Vec::new(),
            };
            self.kv.txn(create).await?;
        }
        let found = self.kv.range(request::get(self.key.clone())).await?;
        let stored = found.kvs.first();
        Ok(stored.map(|stored| String::from_utf8_lossy(&stored.value()).into_owned()))
    }
}
