//! [`Joined`]: what the store of a region has got from the mirror. It keeps the mirror from replacing keys
//! that exist nowhere else.

use std::collections::BTreeSet;

use anyhow::Result;
use catena_client::{
    Kv,
    pb::RequestOp,
    request::{self, Operation},
};
use serde::{Deserialize, Serialize};

use crate::snapshot::{decode, encode, key};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Joined {
    /// The prefixes whose keys the mirror may replace.
    pub(crate) prefixes: BTreeSet<String>,
    /// New prefixes that wait for an operator, because this store has keys of its own there.
    pub(crate) waiting: BTreeSet<String>,
    /// The latest version of the copy that this store has had.
    pub(crate) version: i64,
}

impl Joined {
    pub(crate) async fn read(local: &dyn Kv, namespace: &str) -> Result<Option<Self>> {
        let found = local.range(request::get(key(namespace, "joined"))).await?;
        found.kvs.first().map(|it| decode(&it.view())).transpose()
    }

    pub(crate) fn put(&self, namespace: &str) -> RequestOp {
        request::put(key(namespace, "joined"), encode(self)).op()
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        let mut prefixes = self.prefixes.iter();
        prefixes.any(|prefix| key.starts_with(prefix.as_bytes()))
    }

    pub(crate) fn accept_waiting(&mut self) {
        self.prefixes.append(&mut self.waiting);
    }
}
